-- Returns the size in bytes of a payload as it is delivered. Claims use this to limit the size of a batch and of their result.
-- The body is a single expression, so that the planner inlines it.
--
-- The payload columns are stored uncompressed, so their size is known without reading the payload. Only a value that was copied
-- from another table in its stored form may be compressed, and it is then measured as text. PostgreSQL 13 cannot report whether a
-- value is compressed, so it gets a definition that always uses the stored size.
do $outbox$
begin
  execute format('create or replace function %I.outbox_payload_size_v1(payload json, payload_bytes bytea) returns bigint
      language sql stable as %L', {schema_literal},
    'select coalesce(' || case when current_setting('server_version_num')::int < 140000 then 'pg_column_size(payload)'
      else 'case when pg_column_compression(payload) is null then pg_column_size(payload) else octet_length(payload::text) end'
      end || ', 0)::bigint + coalesce(octet_length(payload_bytes), 0)');
end $outbox$;

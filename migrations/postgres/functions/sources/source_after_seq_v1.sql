-- Returns the seq after which the copies of an event get their ids from its seq in the source, or NULL before the first record.
create or replace function {schema}.outbox_source_after_seq_v1() returns bigint language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  return (select after_seq from {schema}.outbox_source_fan_out);
end $outbox$;

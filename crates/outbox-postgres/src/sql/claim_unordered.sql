-- Claims a batch from an unordered queue. See claim.sql, which has the same result columns and first 17 parameters.
select outcome, next_from, next_due_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from,
  next_watch_due_from, null::bigint as next_block_from, next_due_us, made_at, missed,
  event_seq, pg_catalog.tidsend(event_ctid), event_id, /*escape*/(event_aggregate_type), /*escape*/(event_aggregate_id),
  /*escape*/(event_event_type),
  /*escape*/(event_payload), event_payload_bytes, /*escape*/(event_content_type), /*escape*/(event_headers),
  /*escape*/(event_destination), event_created_at,
  event_retry_count, event_max_retries, event_lost_count, event_priority, event_is_hold, null::bigint as held_rows, null::boolean as more,
  pg_catalog.pg_postmaster_start_time() as server_started, file as table_file
from (select coalesce(pg_catalog.pg_relation_filenode(
    pg_catalog.to_regclass(pg_catalog.quote_ident({schema_literal}) || '.outbox_tasks')), 0)::bigint as file offset 0) it,
  {schema}.outbox_claim_unordered_v1($1, $2, $3, $4, $5, $6, $7,
  case when pg_catalog.pg_postmaster_start_time() = $16 and file = $17 then $8 else 0 end,
  case when pg_catalog.pg_postmaster_start_time() = $16 and file = $17 then $9 else '-infinity' end,
  $10, $11, $12)

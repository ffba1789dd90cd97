-- Claims a batch from an ordered queue. tid and xid8 values are returned as bytes, so that sqlx does not have
-- to look up these types on each new connection.
--
-- The scan cursor is ignored if either of these has changed since the last claim:
-- $16, the server's start time. A crash can roll back unflushed settles, and the old cursor would skip the
-- affected rows. Behind a pooler, the relay may not see a disconnect.
-- $17, the table's file node. TRUNCATE changes it, and may have restarted the sequence.
select outcome, next_from, next_due_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from,
  next_watch_due_from, next_block_from, next_due_us, made_at, missed,
  event_seq, pg_catalog.tidsend(event_ctid), event_id, /*escape*/(event_aggregate_type), /*escape*/(event_aggregate_id),
  /*escape*/(event_event_type),
  /*escape*/(event_payload), event_payload_bytes, /*escape*/(event_content_type), /*escape*/(event_headers),
  /*escape*/(event_destination), event_created_at,
  event_retry_count, event_max_retries, event_lost_count, event_priority, event_is_hold, held_rows, more,
  pg_catalog.pg_postmaster_start_time() as server_started, file as table_file
from (select coalesce(pg_catalog.pg_relation_filenode(
    pg_catalog.to_regclass(pg_catalog.quote_ident({schema_literal}) || '.outbox_tasks')), 0)::bigint as file offset 0) it,
  {schema}.outbox_claim_v2($1, $2, $3, $4, $5, $6, $7,
  case when pg_catalog.pg_postmaster_start_time() = $16 and file = $17 then $8 else 0 end,
  case when pg_catalog.pg_postmaster_start_time() = $16 and file = $17 then $9 else '-infinity' end,
  $10, $11, $12,
  case when pg_catalog.pg_postmaster_start_time() = $16 and file = $17 then $13 else 0 end, $14, $15, $18, $19)

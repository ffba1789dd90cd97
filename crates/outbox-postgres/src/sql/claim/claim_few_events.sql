-- Claims a few events and returns them, or declines. The parameters and the other columns are those of claim.sql.
select {event_columns}, outcome, event_count as row_count, pg_catalog.clock_timestamp() as made_at, false as more,
  null::bigint as missed, next_due_us, null::bigint as limit_wait_us, $13 as next_epoch, next_from, pg_catalog.now() as next_due_from,
  next_block_from, $17 as next_search_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from,
  next_unclaimable_rows, pg_catalog.pg_current_xact_id_if_assigned()::xid::text as transaction_id, false as is_contended
from {schema}.outbox_claim_few_events_v1($1, $4, $5, $6, $9, $10, $11, $13, $14, $15, $16, $18, $19, $20)

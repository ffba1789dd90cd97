-- Claims a batch of events, and returns one row with the outcome.
--
-- The server sends the result before it commits. If the result exceeded the socket buffers, a client that stops reading would
-- hold the claim's locks indefinitely. The client therefore reads the events afterwards, with claim_read.sql. Their locations are
-- returned for that purpose, if they take at most 50 kB.
--
-- tid and xid8 values are returned as bytes, so that sqlx does not have to look up these types on each new connection.
select outcome, cardinality(locations) as row_count,
  case when cardinality(locations) <= 5000 then pg_catalog.array_send(locations) end as locations,
  blocks_keys, made_at, more, missed, next_due_us, limit_wait_us, next_epoch, next_from, next_due_from, next_block_from,
  next_search_from::text, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from, next_unclaimable_rows,
  pg_catalog.pg_current_xact_id_if_assigned()::xid::text as transaction_id,
  -- Whether another claim has the queue lock. See outbox_claim_lock_queue_v1.
  case when outcome = 'Busy' then not pg_catalog.pg_try_advisory_xact_lock(hashtext($1), hashtext({schema_literal} || ' claim'))
    else false end as is_contended
from {schema}.outbox_claim_v4($1, $2, false, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16,
    $17::jsonb, $18, $19, $20, $21)

-- Claims a batch of events. The client then reads them with claim_read.sql.
--
-- The server sends the result before it commits. If the result exceeded the socket buffers, a client that stops reading would
-- hold the claim's locks indefinitely. Locations are therefore returned for at most 5,000 events, which takes 50 kB.
--
-- tid and xid8 values are returned as bytes, so that sqlx does not have to look up these types on each new connection.
select outcome, cardinality(locations) as row_count,
  case when cardinality(locations) <= 5000 then pg_catalog.array_send(locations) end as locations,
  blocks_keys, made_at, more, missed, next_due_us, limit_wait_us, next_epoch, next_from, next_due_from, next_block_from,
  next_retry_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from, next_unclaimable_rows
from {schema}.outbox_claim_v3($1, $2, false, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21)

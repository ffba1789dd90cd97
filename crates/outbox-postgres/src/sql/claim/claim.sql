-- Claims a batch of events. The first row has the outcome.
--
-- The server sends the result before it commits. If the result exceeded the socket buffers, a client that stops reading would
-- hold the claim's locks indefinitely. The events therefore follow only if there are at most 16, with at most 8 kB in all. Otherwise
-- the client reads them with claim_read.sql. Their locations are returned for that purpose, if they take at most 50 kB.
--
-- Reading every batch separately would add a seventh to the latency of a single event, as `outbox-bench idle` shows.
--
-- tid and xid8 values are returned as bytes, so that sqlx does not have to look up these types on each new connection.
with claim as materialized (
  select *
  from {schema}.outbox_claim_v3($1, $2, false, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21)),
events as (
  select event.*, sum({schema}.outbox_payload_size_v1(event_payload, event_payload_bytes) + octet_length(concat(event_aggregate_type,
    event_aggregate_id, event_event_type, event_content_type, event_headers, event_destination))) over () as total_bytes
  from claim, {schema}.outbox_read_claim_v1($4, locations, case when blocks_keys then next_block_from end) event
  where cardinality(locations) <= 16)
select {event_columns}, outcome, cardinality(locations) as row_count,
  case when cardinality(locations) <= 5000 then pg_catalog.array_send(locations) end as locations,
  blocks_keys, made_at, more, missed, next_due_us, limit_wait_us, next_epoch, next_from, next_due_from, next_block_from,
  next_retry_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from, next_unclaimable_rows
from claim full join (select * from events where total_bytes <= 8192) small_events on false
order by outcome nulls last

-- Claims a batch of events with claim.sql or claim_unordered.sql. The first row has the outcome.
--
-- The server sends the result before it commits. If the result exceeded the socket buffers, a client that stops reading would
-- hold the claim's locks indefinitely. The events therefore follow only if there are at most 16, with at most 8 kB in all.
-- Otherwise unread_count is their number, and the client reads them with claim_read.sql. The locations of up to 5,000 events
-- are returned for that purpose, which takes 50 kB.
--
-- tid and xid8 values are returned as bytes, so that sqlx does not have to look up these types on each new connection.
with claimed as materialized (
  select c.*, epoch
  from (select pg_catalog.set_config('outbox.reads_after_commit', 'on', true), {schema}.outbox_cursor_epoch_v1() as epoch offset 0) it,
    lateral ({claim_call}) c),
large as materialized (
  -- A binary tid[] has a header of 20 bytes, and 10 bytes per element.
  select size / 10 as unread_count, case when size <= 50000 then event_payload_bytes end as unread_rows,
    event_is_hold as unread_blocks_keys
  from claimed, lateral (select octet_length(event_payload_bytes) - 20 as size) s where outcome = 'Locations'
  union all
  select count(*), pg_catalog.array_send(array_agg(event_ctid)), bool_or(event_is_hold) from claimed where outcome is null
  having sum({schema}.outbox_payload_size_v1(event_payload, event_payload_bytes) + octet_length(concat(event_aggregate_type,
    event_aggregate_id, event_event_type, event_content_type, event_headers, event_destination))) > 8192)
select {event_columns},
  outcome, next_from, next_due_from, pg_catalog.array_send(next_watch) as next_watch, next_watch_from, next_watch_due_from,
  next_block_from, next_retry_from, next_due_us, made_at, missed, held_rows, more, epoch,
  unread_count, unread_rows, unread_blocks_keys
from claimed left join large on true
limit (select 1 from large)

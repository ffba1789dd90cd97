-- Copies rows, and returns the columns of event_columns.sql and the queue.
{insert}
on conflict do nothing
returning seq, tidsend(ctid), id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
  destination, created_at, retry_count, max_retries, lost_count, priority, false as is_hold, queue

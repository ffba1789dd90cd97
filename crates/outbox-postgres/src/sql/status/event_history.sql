-- Returns one event with its payload, the relay that has claimed it, and any session that has locked its row.
select id, seq, /*escape*/(t.queue) as queue, /*escape*/(aggregate_type) as aggregate_type,
  /*escape*/(aggregate_id) as aggregate_id, /*escape*/(event_type) as event_type, status::text, created_at, available_at,
  settled_at, failed_at, held_since is not null as is_snoozed,
  retry_count, max_retries, lost_count, /*escape*/(last_error) as last_error, /*escape*/(receipt) as receipt,
  /*escape*/(payload) as payload, payload_bytes, /*escape*/(content_type) as content_type, /*escape*/(headers) as headers,
  /*escape*/(destination) as destination,
  c.relay, c.lease_until,
  (select l.pid from pg_catalog.pg_locks l where l.locktype = 'transactionid' and l.granted and l.transactionid = t.xmax
    limit 1) as locked_by
from {schema}.outbox_tasks t left join {schema}.outbox_claims c on c.token = t.claim_token
where id = $1

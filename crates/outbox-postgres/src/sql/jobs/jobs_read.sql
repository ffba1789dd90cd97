-- Reads what is needed to decide how jobs are settled. Returns one row per job, even if its claim is gone.
select coalesce(c.queue, '') as queue, (select job_policy from {schema}.outbox_queues where queue = c.queue),
  /*escape*/(event_type) as job_type, coalesce(retry_count, 0) as retry_count, max_retries,
  coalesce(date_part('epoch', clock_timestamp() - claimed_at), 0) as seconds, /*escape*/(worker) as worker
from unnest($1, $2) with ordinality x(id, token, n)
  left join lateral (select queue, claimed_at, worker from {schema}.outbox_claims where token = x.token offset 0) c on true
  left join lateral (select event_type, retry_count, max_retries from {schema}.outbox_tasks where id = x.id offset 0) t on true
order by n

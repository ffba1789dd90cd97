-- Returns up to $3 job claims of queue $1, or only that of job $2. Expired claims come first, then the oldest.
select job_id, relay, /*escape*/(worker) as worker, lease_until < now() as is_expired,
  extract(epoch from now() - claimed_at)::float8 as running_for,
  (extract(epoch from now() - lease_until) + lease_ms / 1000.0)::float8 as silent_for
from {schema}.outbox_claims
where queue = /*unescape*/($1) and job_id = coalesce($2, job_id)
order by is_expired desc, claimed_at limit $3

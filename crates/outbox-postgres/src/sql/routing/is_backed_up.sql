-- Returns whether queue $1 is paused, or has $2 due rows that no claim has taken.
select exists (select from {schema}.outbox_queues where queue = $1 and (paused or held_until > now())) or $2 <= (
  select count(*) from (
    select from {schema}.outbox_tasks
    where queue = $1 and settled_at is null and available_at < 'infinity' and available_at <= now() and status = 'PENDING'
    order by available_at desc, seq desc limit $2) due)

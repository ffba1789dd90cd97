-- Like find_events.sql, for the kinds of row that make up a phase. If $17 is true, only `match_id` and `match_seq` are read.
--
-- Each scan follows one index and stops after k.most rows. The planner does not know that limit, so it prefers the plan
-- that starts fastest, which is the index scan.
select f.*, e.*
from (
  select /*unescape*/($1)::text as queue where $1 is not null
  union select queue from {schema}.outbox_queues where $1 is null
  union select strange from {schema}.outbox_strange_queues_v1() strange where $1 is null) q
cross join unnest($2::text[], $10::bigint[]) k(kind, most)
cross join lateral (
  with scanned as materialized (
    select place, id, seq, created_at, fits_kind and status::text = any($3::text[])
      and ($4::text is null or coalesce(event_type, '') = /*unescape*/($4))
      and ($5::text is null or aggregate_type = /*unescape*/($5) and ($6::text is null or aggregate_id = /*unescape*/($6)))
      and ($16::text is null or {schema}.outbox_is_of_tenant_v1(id, aggregate_type, aggregate_id, $16))
      and ($7::text is null or strpos(lower(last_error), lower($7)) > 0)
      and ($8::bigint is null or created_at >= timestamptz 'epoch' + $8 * interval '1 microsecond')
      and ($9::bigint is null or created_at < timestamptz 'epoch' + $9 * interval '1 microsecond')
      and ($12::text is null or aggregate_id = /*unescape*/($12) or strpos(lower(event_type), lower(/*unescape*/($12))) > 0
        or starts_with(id::text, $13::text))
      and ($14::bigint is null or (created_at, seq) < (timestamptz 'epoch' + $14 * interval '1 microsecond', $15::bigint))
      as is_match
    from (
      (select true as fits_kind, ctid as place, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks t
        where k.kind = 'ready' and t.queue = q.queue and settled_at is null and available_at is null
        order by seq desc limit k.most)
      union all
      (select true, ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks t
        where k.kind = 'due' and t.queue = q.queue and settled_at is null and available_at < 'infinity' and available_at <= now()
        order by available_at desc, seq desc limit k.most)
      union all
      -- A blocked key without parked rows counts as one scanned row, so that the limit also applies to the keys.
      (select parked.* from {schema}.outbox_blocked_keys b left join lateral (
          select available_at = 'infinity', ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
          from {schema}.outbox_tasks t
          where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
            and seq >= b.follow_from and settled_at is null and available_at is not null
          order by seq desc limit k.most) parked on true
        where k.kind = 'behind' and b.queue = q.queue limit k.most)
      union all
      (select held_since is null and (retry_count > 0) = (k.kind = 'retrying'),
          ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks t
        where k.kind in ('delayed', 'retrying') and t.queue = q.queue and settled_at is null
          and available_at < 'infinity' and available_at > now()
        order by available_at, seq limit k.most)
      union all
      (select available_at > now() and available_at < 'infinity',
          ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
        from {schema}.outbox_tasks t
        where k.kind = 'snoozed' and t.queue = q.queue and settled_at is null and held_since is not null
        order by held_since desc limit k.most)
      union all
      (select job.* from {schema}.outbox_claims c cross join lateral (
          select true, ctid, id, seq, created_at, status, event_type, aggregate_type, aggregate_id, last_error
          from {schema}.outbox_tasks where id = c.job_id and claim_token = c.token offset 0) job
        where k.kind = 'running' and c.queue = q.queue and c.job_id is not null limit k.most)) candidates)
  select counted.cut, matching.*
  from (select count(*) >= k.most as cut from scanned) counted left join (
    select place, id as match_id, seq as match_seq from scanned where is_match
    order by created_at desc, seq desc limit $11::bigint) matching on true) f
left join lateral (
  select id, seq, /*escape*/(queue) as queue, /*escape*/(aggregate_type) as aggregate_type,
    /*escape*/(aggregate_id) as aggregate_id, /*escape*/(event_type) as event_type, status::text, created_at, available_at,
    settled_at, failed_at, retry_count, max_retries, lost_count, /*escape*/(last_error) as last_error,
    /*escape*/(left(receipt, 1000)) as receipt,
    held_since is not null as is_snoozed
  from {schema}.outbox_tasks where ctid = f.place and not $17::boolean offset 0) e on true

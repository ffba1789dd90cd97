-- Returns the p_limit current entries of outbox_ages that have been failing or snoozing for the longest time, in
-- that order. The detection of stalls calls this, and checks that each entry's row is still unsettled.
create or replace function {schema}.outbox_ages_v1(p_queue text, p_kind text, p_limit bigint)
  returns table (id uuid, first_at timestamptz, last_at timestamptz, snooze_count bigint, snooze_reason text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select age.id, age.first_at, age.last_at, snoozes.count, snoozes.reason
  from (
    (select * from {schema}.outbox_ages where p_kind = 'failed' and kind = 'failed' and is_current and queue = p_queue
      order by first_at)
    union all
    (select * from {schema}.outbox_ages where p_kind = 'snoozed' and kind = 'snoozed' and is_current and queue = p_queue
      order by last_at - first_at desc)) age
  left join lateral (select * from {schema}.outbox_snoozes where p_kind = 'snoozed' and seq = age.seq offset 0) snoozes on true
  limit p_limit;
$outbox$;

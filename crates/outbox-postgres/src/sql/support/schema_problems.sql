-- Finds problems that a copy or restore can cause: triggers that are missing or do not always fire, and a
-- sequence that is behind the existing rows. It samples only a few rows in each state, because the newest
-- rows have the highest seq.
select case when t.tgname is null
  then format('the trigger %s is missing on %s: create it with the statements that `outbox migrate sql` prints',
    wanted, $outbox${schema}.outbox_tasks$outbox$)
  else format('the trigger %s does not always fire: ALTER TABLE %s ENABLE ALWAYS TRIGGER %1$s',
    wanted, $outbox${schema}.outbox_tasks$outbox$) end
from unnest($1::text[]) wanted
left join pg_catalog.pg_trigger t on t.tgrelid = $outbox${schema}.outbox_tasks$outbox$::regclass and t.tgname = wanted
where t.tgenabled is distinct from 'A'
union all
select format('the trigger %s is missing or disabled on %s, so %s: enable it, or '
  'create it with the statements that `outbox migrate sql` prints', wanted, $outbox${schema}.outbox_tasks$outbox$, effect)
from (values ('outbox_store_age', 'failing work is not reported'), ('outbox_at_commit', 'events can arrive out of order'))
  triggers(wanted, effect)
where not exists (select from pg_catalog.pg_trigger
  where tgrelid = $outbox${schema}.outbox_tasks$outbox$::regclass and tgname = wanted and tgenabled in ('O', 'A'))
union all
select format('an event has seq %s, but the sequence is only at %s, so new events would be ordered before it. '
  'Before applications write more events, run: SELECT setval(%L, %1$s)', seq, drawn, $outbox${schema}.outbox_tasks_seq_seq$outbox$)
from (select case when is_called then last_value else 0 end drawn from {schema}.outbox_tasks_seq_seq) s,
  (select max(newest.seq) seq from {schema}.outbox_queues q cross join lateral (
    (select seq from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is null and available_at is null
      order by seq desc limit 1)
    union all
    (select seq from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is null and available_at is not null
      order by aggregate_type desc, aggregate_id desc, seq desc limit 1000)
    union all
    (select seq from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is not null and failed_at is null
      order by settled_at desc limit 1000)) newest) t
where seq > drawn

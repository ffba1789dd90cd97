-- Internal. Returns the unfinished bulk actions that have yet to change the event with this id, seq and created_at. Retention
-- must keep such an event. The rule for reused ids is that of outbox_recorded_id_v1.
--
-- outbox_expired_rows_v1 and outbox_expired_rows_v2 call this for every row. It therefore has no SET clauses, which would stop
-- PostgreSQL from inlining it.
create or replace function {schema}.outbox_selecting_actions_v1(p_id uuid, p_seq bigint, p_created_at timestamptz)
  returns table (action bigint) language sql stable
as $outbox$
  select s.action from {schema}.outbox_action_selection s
  where s.id = p_id and (
    select (p_seq > s.max_seq or p_created_at > coalesce(s.max_created_at, a.at)) is not true
    from {schema}.outbox_actions a where a.no = s.action and a.command is not null);
$outbox$;

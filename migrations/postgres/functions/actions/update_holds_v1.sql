-- Internal. Sets held_until for the queues p_queues from the actions that hold them. Its callers are SECURITY DEFINER functions.
create or replace function {schema}.outbox_update_holds_v1(p_queues text[]) returns void language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  if p_queues is null then return; end if;
  -- A queue that no relay has served yet may have no row.
  insert into {schema}.outbox_queues (queue) select * from unnest(p_queues) on conflict do nothing;
  perform from {schema}.outbox_queues where queue = any(p_queues) order by queue for update;
  update {schema}.outbox_queues q set held_until = (
    select max({schema}.outbox_hold_end_v1(what, state, events, total - processed, lease_until)) from {schema}.outbox_actions
    where command is not null and q.queue = any(held_queues))
  where queue = any(p_queues);
end $outbox$;

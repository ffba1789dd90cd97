-- Deletes what was noted long ago, a part of it; says whether there may be more. Who did what stays; to which events goes.
create or replace function {schema}.outbox_tidy_v1() returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_tries int; v_events int;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  delete from {schema}.outbox_relays where seen_at < now() - interval '1 day';
  delete from {schema}.outbox_tries where ctid = any(array(
    select ctid from {schema}.outbox_tries where at < now() - interval '30 days' order by at limit 10000));
  get diagnostics v_tries = row_count;
  delete from {schema}.outbox_action_events where ctid = any(array(
    select e.ctid from {schema}.outbox_action_events e
    where e.action in (select no from {schema}.outbox_actions where at < now() - interval '90 days') limit 10000));
  get diagnostics v_events = row_count;
  return greatest(v_tries, v_events) = 10000;
end $outbox$;

-- Internal. Returns the time until which an unfinished action holds its queues, or NULL if it does not. A move that has changed only
-- some of its events has left keys in two queues, so its hold outlasts its process.
create or replace function {schema}.outbox_hold_end_v1(
    p_what text, p_state text, p_changed bigint, p_remaining bigint, p_lease_until timestamptz)
  returns timestamptz language sql immutable
as $outbox$
  select case when p_what = 'move' and p_changed > 0 and p_remaining > 0 then 'infinity' when p_state = 'running' then p_lease_until end;
$outbox$;

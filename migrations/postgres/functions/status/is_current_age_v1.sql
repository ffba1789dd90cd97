-- Internal. Returns whether an entry of outbox_ages describes what its row is waiting for. A job that has lost
-- leases is failing even while it is snoozed, because claims snooze suspected poison jobs.
create or replace function {schema}.outbox_is_current_age_v1(
    p_kind text, p_last_error text, p_held_since timestamptz, p_lost_count int)
  returns boolean language sql immutable
as $outbox$
  select case when p_last_error = 'snoozed by the worker' then p_kind = 'snoozed' or p_lost_count > 0
    else p_kind = 'failed' and p_held_since is null end;
$outbox$;

-- Internal. Returns whether a row with these column values matters to its key's block (its row in outbox_blocked_keys). That is
-- the case for a dead letter, a parked row and a row that waits for another attempt. outbox_change_events_v1 and outbox_on_update
-- use this to find the keys whose blocks must be rebuilt. The body is a single expression, so that the planner inlines it.
create or replace function {schema}.outbox_affects_block_v1(
    failed_at timestamptz, settled_at timestamptz, available_at timestamptz, last_error text)
  returns boolean language sql immutable
as $outbox$
  select failed_at is not null or settled_at is null and (available_at = 'infinity' or last_error is not null);
$outbox$;

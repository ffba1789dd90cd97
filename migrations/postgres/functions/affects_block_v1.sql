-- Internal. Whether a row with these columns matters to the block of its key: it is a dead letter, parked or retried. One
-- expression, which the planner inlines.
create or replace function {schema}.outbox_affects_block_v1(
    failed_at timestamptz, settled_at timestamptz, available_at timestamptz, last_error text)
  returns boolean language sql immutable
as $outbox$
  select failed_at is not null or settled_at is null and (available_at = 'infinity' or last_error is not null);
$outbox$;

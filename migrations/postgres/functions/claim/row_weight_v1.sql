-- Internal. Returns how many rows of a batch one row counts as. Each expired claim multiplies the weight by 8, so that a poison
-- message, which crashes the process that handles it, ends up in a batch of its own. The planner inlines this function.
create or replace function {schema}.outbox_row_weight_v1(p_lost_count int) returns float8 language sql immutable
as $outbox$
  select 8 ^ least(greatest(p_lost_count, 0), 7);
$outbox$;

-- Internal. Returns whether a dead letter of this aggregate type blocks its key. p_failed_blocks is true under on_failed = "block".
-- One failed run must not stop a schedule, and nothing waits for a job without a key.
--
-- It has no SET clause, so that the planner can inline it.
create or replace function {schema}.outbox_failed_blocks_v1(p_failed_blocks boolean, p_type text) returns boolean
  language sql immutable
as $outbox$
  select p_failed_blocks and p_type <> 'outbox-schedule' and p_type <> 'outbox-job'
$outbox$;

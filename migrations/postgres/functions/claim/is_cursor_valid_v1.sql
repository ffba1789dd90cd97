-- Internal. Returns whether a shortcut can start at the cursor. outbox_claim_check_cursor_v1 describes the cursor, and resets an
-- invalid one for the general claim. The planner inlines this function.
create or replace function {schema}.outbox_is_cursor_valid_v1(p_epoch text, p_from bigint, p_due_from timestamptz, p_last_seq bigint)
  returns boolean language sql
as $outbox$
  select p_from between 1 and p_last_seq + 1 and p_due_from <= now() and p_epoch = {schema}.outbox_cursor_epoch_v1();
$outbox$;

-- Records the progress of a bulk action that stores no selection, such as the backfill of an endpoint. The process that runs the
-- action calls this after each batch, with the numbers of events that the batch has processed and changed. Returns false if its
-- fencing token p_runner no longer owns the action. The batch has already committed, so it is counted even then.
create or replace function {schema}.outbox_count_action_events_v1(
    p_action bigint, p_runner bigint, p_processed bigint, p_changed bigint)
  returns boolean language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_actions set processed = processed + p_processed, events = events + p_changed where no = p_action
  returning runner is not distinct from p_runner;
$outbox$;

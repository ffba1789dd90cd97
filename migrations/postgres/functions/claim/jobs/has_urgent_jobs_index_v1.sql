-- Internal. Returns whether claims can search for urgent jobs. A migration builds outbox_urgent_jobs after it has installed the
-- functions, and a search without that index would read the whole backlog.
--
-- The function is declared IMMUTABLE, so that only the planner calls it and a claim pays nothing. Call it only in a statement that
-- reads outbox_tasks, because PostgreSQL plans such a statement again whenever an index of that table becomes valid or invalid.
create or replace function {schema}.outbox_has_urgent_jobs_index_v1() returns boolean language plpgsql immutable
as $outbox$
begin
  return {schema}.outbox_is_index_valid_v1('outbox_urgent_jobs');
end $outbox$;

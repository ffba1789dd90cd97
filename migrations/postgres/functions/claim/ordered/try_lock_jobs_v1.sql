-- Internal. Locks up to p_limit of the jobs p_rows without waiting, and returns them, or NULL if there are none. The jobs have
-- different keys, so any of them can be left out. A row that was updated since the scan has another ctid, and is left out too.
create or replace function {schema}.outbox_try_lock_jobs_v1(p_rows tid[], p_limit int) returns tid[] language plpgsql
as $outbox$
begin
  return nullif(array(
    select row_location from unnest(p_rows) row_location
    where row_location = (select ctid from {schema}.outbox_tasks where ctid = row_location for update skip locked)
    limit p_limit), '{}');
end $outbox$;

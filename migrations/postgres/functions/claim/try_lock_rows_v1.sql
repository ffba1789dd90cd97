-- Internal. Locks p_rows without waiting, and returns those that may be claimed or parked. A row that another transaction has
-- locked is left out, and so are the later rows of its key, which must not be claimed or parked without it. Returns NULL if
-- no row is left. It also returns NULL if a row was updated since the scan, because its old ctid no longer reveals its key.
create or replace function {schema}.outbox_try_lock_rows_v1(p_queue text, p_rows tid[]) returns tid[] language plpgsql
as $outbox$
declare
  v_locked_count int;
  v_usable_rows tid[];
begin
  perform from {schema}.outbox_tasks
  where ctid = any(p_rows) and status = 'PENDING' and queue = p_queue for update skip locked;
  get diagnostics v_locked_count = row_count;
  if v_locked_count = cardinality(p_rows) then return p_rows; end if;

  with locked as materialized (
    select ctid as row_location from {schema}.outbox_tasks
    where ctid = any(p_rows) and status = 'PENDING' and queue = p_queue for update skip locked),
  wanted as materialized (
    select ctid as row_location, seq, aggregate_type as key_type, aggregate_id as key_id from {schema}.outbox_tasks
    where ctid = any(p_rows) and status = 'PENDING' and queue = p_queue),
  skipped as materialized (
    select key_type, key_id, min(seq) as first_seq from wanted
    where row_location not in (select row_location from locked) group by key_type, key_id)
  select array_agg(row_location) filter (where not exists (
    select from skipped
    where skipped.key_type = wanted.key_type and skipped.key_id = wanted.key_id and skipped.first_seq <= wanted.seq))
  into v_usable_rows
  from wanted having count(*) = cardinality(p_rows);
  return v_usable_rows;
end $outbox$;

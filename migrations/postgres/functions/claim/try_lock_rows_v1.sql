-- Internal. Locks p_rows without waiting. Returns false if another transaction has locked any of them, or has
-- changed it since the scan.
create or replace function {schema}.outbox_try_lock_rows_v1(p_rows tid[]) returns boolean language plpgsql
as $outbox$
begin
  if p_rows is null then return true; end if;
  return cardinality(p_rows) = cardinality(array(
    select ctid from {schema}.outbox_tasks where ctid = any(p_rows) and status = 'PENDING' for update skip locked));
end $outbox$;

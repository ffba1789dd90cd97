-- Internal. Marks the rows of a new claim as PROCESSING, and returns their new locations (ctids). The claim functions call this
-- when the relay will read the events after the commit. Raises SQLSTATE 40001 if a row has changed since it was selected.
--
-- The function has no planner settings of its own, and relies on those of its caller.
create or replace function {schema}.outbox_mark_claimed_v1(p_queue text, p_token bigint, p_rows tid[]) returns tid[]
  language plpgsql
as $outbox$
declare v_claimed tid[];
begin
  with claimed as (
    update {schema}.outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(p_rows) and status = 'PENDING' and queue = p_queue returning ctid)
  select coalesce(array_agg(ctid), '{}') into v_claimed from claimed;
  if cardinality(v_claimed) <> cardinality(p_rows) then
    raise exception 'rows changed during the claim: could claim only % of % rows', cardinality(v_claimed), cardinality(p_rows)
      using errcode = '40001';
  end if;
  return v_claimed;
end $outbox$;

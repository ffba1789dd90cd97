-- Internal. Gives an event of this transaction a new seq, and counts an overtake if another transaction holds its key's slot.
-- Reading by location takes no predicate lock on an index, so SERIALIZABLE writers do not conflict. Its caller sets the search_path.
create or replace function {schema}.outbox_renumber_v1(p_table oid, p_location tid, p_id uuid, p_seq bigint)
  returns void language plpgsql
  set enable_seqscan = off set jit = off
as $outbox$
declare v_holds_slot boolean; v_overtakes bigint;
begin
  -- The slot must be tried after the new seq is drawn.
  update {schema}.outbox_tasks set seq = default where ctid = p_location and tableoid = p_table
  returning {schema}.outbox_try_lock_slot_v1(queue, aggregate_type, aggregate_id) into v_holds_slot;
  if not found then
    -- The transaction has updated or deleted the row since.
    update {schema}.outbox_tasks set seq = default where id = p_id and seq = p_seq
    returning {schema}.outbox_try_lock_slot_v1(queue, aggregate_type, aggregate_id) into v_holds_slot;
  end if;
  if not v_holds_slot then
    v_overtakes := nextval($outbox_name${schema}.outbox_overtakes$outbox_name$);
  end if;
end $outbox$;

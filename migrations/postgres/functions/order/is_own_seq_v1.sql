-- Internal. Returns whether this session has just drawn p_seq. A restore and logical replication supply the seq instead.
-- Its callers set the search_path.
create or replace function {schema}.outbox_is_own_seq_v1(p_seq bigint) returns boolean language plpgsql
as $outbox$
begin
  return p_seq = currval($outbox_name${schema}.outbox_tasks_seq_seq$outbox_name$);
exception when object_not_in_prerequisite_state then
  return false;
end $outbox$;

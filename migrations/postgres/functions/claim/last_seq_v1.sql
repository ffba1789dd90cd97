-- Internal. Returns the last seq that was assigned to a row, which may not be committed yet, or 0. The planner inlines this function.
create or replace function {schema}.outbox_last_seq_v1() returns bigint language sql
as $outbox$
  select coalesce(pg_sequence_last_value((quote_ident({schema_literal}) || '.outbox_tasks_seq_seq')::regclass), 0);
$outbox$;

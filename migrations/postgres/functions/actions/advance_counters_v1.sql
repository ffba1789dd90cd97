-- Advances the sequences that number blocks and actions past their tables' rows. `outbox advance-seq` calls this, because logical
-- replication copies rows but not sequences. It runs as the owner, because the documented roles cannot set these sequences.
create or replace function {schema}.outbox_advance_counters_v1() returns void language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  perform setval(counter, highest_no) from (values
    ('outbox_blocked_keys', (select max(no) from {schema}.outbox_blocked_keys)),
    ('outbox_actions', (select max(no) from {schema}.outbox_actions))) numbered(table_name, highest_no),
    pg_get_serial_sequence(format('%I.%I', {schema_literal}, table_name), 'no') counter
  where highest_no >= nextval(counter);
end $outbox$;

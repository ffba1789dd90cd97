-- Lets a new row of outbox_identity replace the others. A data-only restore or a subscription then brings the original's offset into
-- a database that was migrated separately. The trigger outbox_replace_offset calls this function.
create or replace function {schema}.outbox_replace_offset() returns trigger language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  delete from {schema}.outbox_identity;
  return new;
end $outbox$;

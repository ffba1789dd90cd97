-- Internal. Returns whether the outbox's index p_name exists and is completely built. The function must remain VOLATILE, so that it
-- takes a new snapshot. outbox_has_urgent_jobs_index_v1 would otherwise miss a build that has ended during the claim.
create or replace function {schema}.outbox_is_index_valid_v1(p_name text) returns boolean language plpgsql volatile
as $outbox$
begin
  return exists (select from pg_catalog.pg_index where indexrelid = to_regclass(format('%I.%I', {schema_literal}, p_name)) and indisvalid);
end $outbox$;

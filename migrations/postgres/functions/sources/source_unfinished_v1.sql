-- Only version 0.1.4 calls this function, during a rolling upgrade.
--
-- Returns those of p_ids that are waiting, in flight or dead letters, or NULL unless the source p_name has the token p_token.
-- The relay deletes the source's rows of all other ids, so row-level security must not hide an event from the function's owner.
create or replace function {schema}.outbox_source_unfinished_v1(p_name text, p_token bigint, p_ids uuid[])
  returns uuid[] language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
  -- A cached plan must use the primary key, even if it was made while the table was empty.
  set enable_seqscan = off
  set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  perform {schema}.outbox_require_all_rows(current_user, (quote_ident({schema_literal}) || '.outbox_tasks')::regclass, 'SELECT');
  return (
    select array(
      select event.id from unnest(p_ids) wanted(id)
      cross join lateral (select id, settled_at, failed_at from {schema}.outbox_tasks where id = wanted.id offset 0) event
      where event.settled_at is null or event.failed_at is not null)
    from {schema}.outbox_sources where name = p_name and token = p_token);
end $outbox$;

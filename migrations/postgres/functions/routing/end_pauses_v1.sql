-- Internal. Ends the pauses of the endpoints p_ids, for `outbox retry-now`. It runs as the owner, because operators need no
-- privileges on outbox_endpoints. The caller holds the queue lock, so this skips rows that the application has locked.
create or replace function {schema}.outbox_end_pauses_v1(p_ids text[]) returns void language plpgsql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '100ms'
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_endpoints set paused_until = now() where id in (
    select id from {schema}.outbox_endpoints where id = any(p_ids) and paused_until > now() for no key update skip locked);
exception when undefined_table or lock_not_available then null;
end $outbox$;

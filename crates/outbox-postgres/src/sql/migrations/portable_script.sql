-- Applies the outbox migrations that the database does not have yet. It is one statement, so every driver can run it.
do $outbox_script$
declare
  -- The tables that relays use, in locking order.
  v_tables text := '{tables}';
  -- The relations for customers' webhooks, which are locked after those tables.
  v_webhook_relations text := '{webhook_relations}';
  -- A migration without SQL installs the functions.
  v_migrations cursor (applied bigint[]) for select * from (values
    (null::bigint, null::text, null::boolean, null::text, null::text)
{rows}
  ) m (version, name, breaking, locks, sql) where version is not null and version <> all(applied) order by version;
  v_functions_sql text := {functions};
{statements}
begin
{body}
end $outbox_script$;

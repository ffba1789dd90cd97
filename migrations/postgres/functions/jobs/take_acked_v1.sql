-- Deletes and returns up to p_limit of a queue's rows in outbox_acked. Relays and workers call this to count the jobs that
-- applications have acked with outbox_ack in their statistics. It runs as the owner, because the documented roles have no
-- privileges on the table.
create or replace function {schema}.outbox_take_acked_v1(p_queue text, p_limit int) returns setof {schema}.outbox_acked
  language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  delete from {schema}.outbox_acked where ctid = any(array(
    select ctid from {schema}.outbox_acked where queue = p_queue limit p_limit for update skip locked))
  returning *;
$outbox$;

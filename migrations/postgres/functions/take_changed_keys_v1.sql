-- Internal. Deletes and returns up to p_limit of the changes that plain SQL has made in a queue since p_since. The caller holds the
-- queue's lock, and passes them to outbox_rebuild_blocks_v1.
create or replace function {schema}.outbox_take_changed_keys_v1(p_queue text, p_since timestamptz, p_limit int)
  returns {schema}.outbox_changed_keys[] language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  with taken as (
    delete from {schema}.outbox_changed_keys k where ctid = any(array(
      select ctid from {schema}.outbox_changed_keys
      where queue = p_queue and changed_at >= p_since order by changed_at limit p_limit))
    returning k)
  select array(select k from taken);
$outbox$;

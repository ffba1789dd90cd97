-- Internal. Deletes and returns up to p_limit of the changes that plain SQL has made in a queue since p_since. Claims and
-- outbox_tidy_v1 call this while they hold the lock on the queue's row, and pass the result to outbox_rebuild_blocks_v1.
create or replace function {schema}.outbox_take_changed_keys_v1(p_queue text, p_since timestamptz, p_limit int)
  returns {schema}.outbox_changed_keys[] language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  with taken as (
    delete from {schema}.outbox_changed_keys changed_key where ctid = any(array(
      select ctid from {schema}.outbox_changed_keys
      where queue = p_queue and changed_at >= p_since order by changed_at limit p_limit))
    returning changed_key)
  select array(select changed_key from taken);
$outbox$;

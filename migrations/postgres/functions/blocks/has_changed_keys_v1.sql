-- Internal. Returns whether outbox_changed_keys has entries for the queue from p_since on. These are keys that plain SQL has
-- changed and that no claim has processed yet. Claims, outbox_idle_queues_v1 and outbox_look_back_v1 call this function.
--
-- Claims pass the time at which their scan of due rows starts, and so skip the dead index entries of earlier changes. The
-- function runs as the owner, because the documented roles have no privileges on the table.
create or replace function {schema}.outbox_has_changed_keys_v1(p_queue text, p_since timestamptz) returns boolean
  language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform from {schema}.outbox_changed_keys where queue = p_queue and changed_at >= p_since order by changed_at limit 1;
  return found;
end $outbox$;

-- Internal. Tries to lock the slot of a key until the transaction ends, and returns whether the transaction holds it. The keys share
-- 256 slots, which bounds the use of the server's lock table. The planner inlines this function, so its callers set the search_path.
create or replace function {schema}.outbox_try_lock_slot_v1(p_queue text, p_type text, p_id text) returns boolean language sql
as $outbox$
  select pg_try_advisory_xact_lock(hashtext({schema_literal} || ' key slot'),
    (hashtextextended(p_id, hashtextextended(p_type, hashtextextended(p_queue, 0))) & 255)::int);
$outbox$;

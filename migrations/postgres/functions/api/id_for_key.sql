-- Returns the id of the event that has, or would have, this idempotency key in this queue. The id is a UUIDv8 with a hash of
-- both, to which the database adds its own offset.
--
-- The function runs as the owner, because producers have only INSERT on outbox_tasks. It does not check its caller, which can be
-- an application's SECURITY DEFINER function. The result reveals only the offset, which is no secret.
create or replace function {schema}.outbox_id_for_key(queue text, idempotency_key text)
  returns uuid language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_hash bytea := substring(sha256(
    convert_to(coalesce(queue, 'default'), 'UTF8') || E'\\x00'::bytea || convert_to(idempotency_key, 'UTF8')) for 16);
begin
  return {schema}.outbox_add_id_offset_v1(
    encode(set_byte(set_byte(v_hash, 6, get_byte(v_hash, 6) & 15 | 128), 8, get_byte(v_hash, 8) & 63 | 128), 'hex')::uuid);
end $outbox$;

-- Returns the id of the event that has, or would have, this idempotency key in this queue. The id is a UUIDv8 with a hash of
-- both, to whose last 48 bits the database adds its own offset.
--
-- The function runs as the owner, because producers have only INSERT on outbox_tasks. It does not check its caller, which can be
-- an application's SECURITY DEFINER function. The result reveals only the offset, which is no secret.
create or replace function {schema}.outbox_id_for_key(queue text, idempotency_key text)
  returns uuid language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp set row_security = off
as $outbox$
declare
  v_hash bytea := substring(sha256(
    convert_to(coalesce(queue, 'default'), 'UTF8') || E'\\x00'::bytea || convert_to(idempotency_key, 'UTF8')) for 16);
  -- A copy of the schema has no row until it is migrated.
  v_offset bigint := coalesce((select id_offset from {schema}.outbox_identity order by created_at limit 1), 0);
begin
  return encode(overlay(set_byte(set_byte(v_hash, 6, get_byte(v_hash, 6) & 15 | 128), 8, get_byte(v_hash, 8) & 63 | 128)
    placing substring(int8send(('x' || encode(substring(v_hash from 11), 'hex'))::bit(48)::bigint + v_offset) from 3) from 11),
    'hex')::uuid;
end $outbox$;

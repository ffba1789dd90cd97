-- Internal. Adds the database's offset to the last 48 bits of p_hash, modulo 2^48. A copy of the schema has no offset until it is
-- migrated, but row-level security must not hide one. Its callers run as the owner, and set the search_path.
create or replace function {schema}.outbox_add_id_offset_v1(p_hash uuid) returns uuid language plpgsql stable
  set row_security = off
as $outbox$
declare v_offset bigint;
begin
  select id_offset into v_offset from {schema}.outbox_identity order by created_at limit 1;
  return (left(p_hash::text, 24)
    || lpad(to_hex((('x' || right(p_hash::text, 12))::bit(48)::bigint + coalesce(v_offset, 0)) & 281474976710655), 12, '0'))::uuid;
end $outbox$;

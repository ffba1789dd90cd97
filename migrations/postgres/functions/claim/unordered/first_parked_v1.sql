-- Internal. Returns the seq of a key's first parked row from p_from on that is not in p_excluded, or no row. The planner inlines
-- this function.
create or replace function {schema}.outbox_first_parked_v1(
    p_queue text, p_key_type text, p_key_id text, p_from bigint, p_excluded tid[])
  returns table (seq bigint) language sql stable
as $outbox$
  select seq from {schema}.outbox_tasks
  where queue = p_queue and aggregate_type = p_key_type and aggregate_id = p_key_id and seq >= p_from
    and settled_at is null and available_at is not null and available_at = 'infinity' and ctid <> all(coalesce(p_excluded, '{}'))
  order by seq limit 1;
$outbox$;

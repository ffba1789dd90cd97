-- Internal. Returns the number of microseconds until a time, 0 if it has passed, or NULL for NULL. The planner inlines this function.
create or replace function {schema}.outbox_us_until_v1(p_time timestamptz) returns bigint language sql
as $outbox$
  select case
    when p_time <= now() then 0 -- Subtracting from -infinity fails before PostgreSQL 17.
    when p_time > now() then greatest(ceil(date_part('epoch', p_time - clock_timestamp()) * 1000000), 0)::bigint end;
$outbox$;

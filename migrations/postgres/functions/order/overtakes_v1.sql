-- Internal. Returns the number of overtakes, followed by the schema's name, because a transaction can write to several outboxes.
-- The planner inlines this function, so its callers set the search_path.
create or replace function {schema}.outbox_overtakes_v1() returns text language sql
as $outbox$
  select concat(pg_sequence_last_value($outbox_name${schema}.outbox_overtakes$outbox_name$), ' ', {schema_literal});
$outbox$;

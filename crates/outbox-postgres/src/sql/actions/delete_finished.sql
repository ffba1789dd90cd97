-- IS TRUE makes the planner look the rows up by id, instead of using the index of settled rows.
with deleted as (
  delete from {schema}.outbox_tasks
  where id = any($1) and (status in ('PUBLISHED', 'FAILED') and failed_at is null) is true returning 1)
select count(*) from deleted

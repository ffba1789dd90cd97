-- Skip the rows that are in the outbox already. A row gets a new id if a different event has its id.
insert into {schema}.outbox_tasks ({columns})
select {aliases}
from (
  select *, row_number() over (partition by outbox_id order by outbox_position) > 1
    or exists (select from {schema}.outbox_tasks existing where existing.id = outbox_id) as id_is_taken
  from (
    select {values},
      row_number() over ({order}) as outbox_position
    from {rows}) converted
  where not exists (
    select from {schema}.outbox_tasks existing
    where {is_same_event})) missing
order by outbox_position

insert into {schema}.outbox_tasks ({columns})
select {values}
from {rows}

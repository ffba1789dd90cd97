-- Returns only the number of moved rows, because the result is sent while the queue is locked.
select count(*) from {schema}.outbox_split_v1($1, $2, $3, $4, $5, $6)

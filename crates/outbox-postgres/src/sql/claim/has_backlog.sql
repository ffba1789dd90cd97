-- Returns a row if the queue has more than $3 ready rows from seq $2 on.
select seq from {schema}.outbox_tasks
where queue = $1 and seq >= $2 and settled_at is null and available_at is null and status = 'PENDING'
order by seq offset $3 limit 1

insert into {schema}.outbox_queues (queue, paused) values (/*unescape*/($1), $2)
on conflict (queue) do update set paused = excluded.paused

-- $4 holds the epoch of each queue's scan cursor. The function treats a cursor as invalid unless it gets the server's start time.
select {schema}.outbox_idle_queues_v1($1, $2, $3,
  array(select case when cursor_epoch = epoch then pg_catalog.pg_postmaster_start_time() else '-infinity' end
    from unnest($4::text[]) with ordinality as cursors (cursor_epoch, no) order by no),
  $5, $6, $7, $8, $9 * interval '1 ms')
from {schema}.outbox_cursor_epoch_v1() epoch

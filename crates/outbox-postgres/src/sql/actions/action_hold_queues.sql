select {schema}.outbox_hold_queues_v1($1, $2, $3, array(select /*unescape*/(queue) from unnest($4::text[]) queue))

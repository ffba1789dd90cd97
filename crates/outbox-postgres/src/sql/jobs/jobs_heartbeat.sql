select {schema}.outbox_heartbeat_job_v1(id, token) from unnest($1, $2) with ordinality x(id, token, n) order by n

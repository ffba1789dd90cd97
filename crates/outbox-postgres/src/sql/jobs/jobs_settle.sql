select {schema}.outbox_settle_job_v2(id, token, $3, $4, kind, delay_ms, error, reset_lost_count)
from unnest($1, $2, $5, $6, $7, $8) with ordinality x(id, token, kind, delay_ms, reset_lost_count, error, n) order by n

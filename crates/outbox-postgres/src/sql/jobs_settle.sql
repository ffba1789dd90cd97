select {schema}.outbox_settle_job_v1(id, token, $3, $4, kind, delay_ms, error)
from unnest($1, $2, $5, $6, $7) with ordinality x(id, token, kind, delay_ms, error, n) order by n

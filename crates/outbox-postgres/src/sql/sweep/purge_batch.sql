select deleted, rows_read, next_settled_at, /*escape*/(next_type) as next_type, /*escape*/(next_id) as next_id, next_seq
from {schema}.outbox_purge_v2($1, $2, $3, $4, /*unescape*/($5), /*unescape*/($6), $7, $8)

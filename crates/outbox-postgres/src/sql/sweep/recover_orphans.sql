select recovered, next_step, /*escape*/(next_type) as next_type, /*escape*/(next_id) as next_id, next_seq
from {schema}.outbox_recover_orphans_v2($1, $2, $3, $4, /*unescape*/($5), /*unescape*/($6), $7, $8)

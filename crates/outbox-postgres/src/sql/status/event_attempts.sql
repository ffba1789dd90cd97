select at, /*escape*/(error) as error, /*escape*/(worker) as worker
from {schema}.outbox_attempts_v1($1, timestamptz 'epoch' + $2 * interval '1 microsecond')

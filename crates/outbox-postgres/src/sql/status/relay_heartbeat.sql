select {schema}.outbox_tell_v1($1, $2, $3, timestamptz 'epoch' + $4 * interval '1 microsecond', $5, $6)

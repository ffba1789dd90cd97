select at, /*escape*/(error) as error from {schema}.outbox_tries_v1($1, timestamptz 'epoch' + $2 * interval '1 microsecond')

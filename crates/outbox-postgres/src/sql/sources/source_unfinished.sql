select {schema}.outbox_source_unfinished_v1($1, $2, $3) as ids

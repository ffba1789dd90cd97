select {schema}.outbox_look_back_v1($1, $2, $3)

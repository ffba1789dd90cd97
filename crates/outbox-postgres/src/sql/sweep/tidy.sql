select {schema}.outbox_tidy_v1()

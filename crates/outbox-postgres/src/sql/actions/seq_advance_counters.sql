select {schema}.outbox_advance_counters_v1()

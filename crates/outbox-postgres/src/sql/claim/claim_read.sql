select {event_columns} from {schema}.outbox_read_claim_v1($1, $2, $3)

select seq, inserted_us from {schema}.outbox_source_records_v1($1, $2, $3)

select {schema}.outbox_source_progress_v1($1, $2, $3) as are_finished

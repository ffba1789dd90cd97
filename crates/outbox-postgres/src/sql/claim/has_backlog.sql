select where {schema}.outbox_ready_row_status_v1($1, $2, $3) = 'PENDING'

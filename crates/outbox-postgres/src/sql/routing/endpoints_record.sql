select disabled, locked from {schema}.outbox_record_endpoint_results_v1($1, $2, $3, $4, $5, $6)

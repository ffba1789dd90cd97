select {schema}.outbox_release_claims_v1($1, $2, $3)

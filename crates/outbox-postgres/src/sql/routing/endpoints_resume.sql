select {schema}.outbox_resume_endpoints_v1($1, $2) as endpoints

select {schema}.outbox_claim_form_v1($1)

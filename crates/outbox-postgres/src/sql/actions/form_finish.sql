select {schema}.outbox_finish_form_v1($1, $2)::text

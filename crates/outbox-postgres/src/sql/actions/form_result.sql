select {schema}.outbox_form_result_v1($1) as result

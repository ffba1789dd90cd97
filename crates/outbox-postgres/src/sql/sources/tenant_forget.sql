select {schema}.outbox_forget_tenant_v1($1, $2)

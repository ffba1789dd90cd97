select name from {schema}.outbox_tenants_v1() name

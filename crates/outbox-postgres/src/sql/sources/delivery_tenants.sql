select id, /*escape*/({schema}.outbox_delivery_tenant_v1(id)) as tenant from unnest($1::uuid[]) id

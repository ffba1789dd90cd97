-- Takes or renews the lease, unless a migration has locked this relay out.
UPDATE {schema}.outbox_reader SET holder = {holder}::text, lease_until = now() + {seconds}::int * interval '1 second'
WHERE one = 1 AND min_version <= {known_version}::int AND holder IS NOT DISTINCT FROM {previous}::text
RETURNING ctid AS location

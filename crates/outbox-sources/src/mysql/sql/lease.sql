-- Takes or renews the lease, unless a migration has locked this relay out.
UPDATE outbox_reader SET holder = {holder}, lease_until = UTC_TIMESTAMP(6) + INTERVAL {seconds} SECOND
WHERE one = 1 AND min_version <= {known_version} AND holder <=> {previous} AND {writable}

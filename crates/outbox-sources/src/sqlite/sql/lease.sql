UPDATE outbox_reader SET holder = :holder, lease_until = unixepoch() + :seconds WHERE holder IS :previous

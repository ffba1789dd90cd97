UPDATE outbox_reader SET holder = :holder, lease_until = unixepoch() + :seconds

-- Returns the holder of the lease, unless that has expired, or is this process's own and has less than two thirds of its time left.
SELECT holder FROM outbox_reader WHERE lease_until > unixepoch() + iif(holder = :holder, :seconds * 2 / 3, 0)

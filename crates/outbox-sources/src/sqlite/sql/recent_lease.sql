-- Returns a row if this process has the lease, with more than two thirds of its time left.
SELECT 1 FROM outbox_reader WHERE holder = :holder AND lease_until - unixepoch() BETWEEN :seconds * 2 / 3 + 1 AND :seconds

-- Adds the database's offset to the hash ?1, whose last 48 bits are ?2.
SELECT substr(?1, 1, 24)
    || printf('%012x', (?2 + coalesce((SELECT seq FROM sqlite_sequence WHERE name = 'outbox_identity'), 0)) & 281474976710655)

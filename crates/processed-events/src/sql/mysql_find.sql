-- This read takes no locks. As a part of the INSERT, it would lock the gap in which other consumers insert.
SELECT 1 FROM {table} WHERE event_id = ?

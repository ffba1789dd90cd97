-- Forget any deleted row that had this key, and the links that have expired.
DELETE FROM outbox_adopted_rows WHERE source = {source} AND row_key = {new_key};
DELETE FROM outbox_adopted_rows
WHERE seq IN (SELECT seq FROM outbox_adopted_rows ORDER BY seq LIMIT 2) AND copied_at < {expired_before};
{insert};
INSERT INTO outbox_adopted_rows (seq, source, row_key) SELECT last_insert_rowid(), {source}, {new_key} WHERE changes() > 0
ON CONFLICT DO NOTHING;
{mark_and_activate}

CREATE TRIGGER {trigger} AFTER UPDATE ON {table}
-- The row was copied recently, and nothing has touched its event. An update that empties the payload is a cleanup.
WHEN EXISTS (
    SELECT 1 FROM outbox_adopted_rows AS link JOIN outbox_tasks AS t ON t.seq = link.seq
    WHERE source = {source} AND row_key = {old_key} AND copied_at >= {expired_before}
      AND t.updated_at = copied_at AND t.status = 'PENDING' AND t.available_at IS NOT 9223372036854775807
      AND (coalesce(CAST(t.payload AS TEXT), '') IN ('', 'null', '{}', '[]') OR EXISTS (
          SELECT 1 FROM {table} WHERE {is_new_row} AND CAST({payload} AS TEXT) NOT IN ('', 'null', '{}', '[]'))))
BEGIN
DELETE FROM outbox_adopted_rows WHERE source = {source} AND row_key = {new_key} AND row_key <> {old_key};
UPDATE outbox_adopted_rows SET row_key = {new_key}, copied_at = 0 WHERE source = {source} AND row_key = {old_key};
-- Replace the event, and keep its place in the order.
DELETE FROM outbox_tasks WHERE seq = {linked_seq};
{insert};
{mark_and_activate}
END

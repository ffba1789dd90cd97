-- Changes the marks and the token together, and only if the sides agree.
UPDATE outbox_reader AS reader STRAIGHT_JOIN {selected_rows}
SET task.held = {is_held}, reader.token = {token}
WHERE reader.one = 1 AND reader.token IN ({seen}, {token}) AND {writable}

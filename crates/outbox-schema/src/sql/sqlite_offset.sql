coalesce((SELECT seq FROM {database}sqlite_sequence WHERE name = 'outbox_identity'), 0)

coalesce((SELECT seq FROM {qualifier}sqlite_sequence WHERE name = 'outbox_identity'), 0)

DELETE FROM sqlite_sequence WHERE name = 'outbox_tasks'

SELECT table_name AS name, engine AS engine FROM information_schema.tables
WHERE table_schema = DATABASE() AND table_name IN ('outbox_tasks', 'outbox_reader')

SELECT column_name AS name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'outbox_tasks'

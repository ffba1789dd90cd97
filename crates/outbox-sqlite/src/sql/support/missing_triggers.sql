SELECT group_concat(column1, ', ')
FROM (VALUES ('outbox_changed'), ('outbox_complete_change'), ('outbox_rebuild_block'))
WHERE column1 NOT IN (SELECT name FROM sqlite_master WHERE type = 'trigger')

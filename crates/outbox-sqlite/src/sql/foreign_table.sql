-- Whether there is an outbox_tasks that lacks columns that ours always had.
SELECT count(*) > 0 AND total(name IN ('claim_token', 'lost_count', 'settled_at')) < 3 FROM pragma_table_info('outbox_tasks')

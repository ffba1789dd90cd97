-- Detects an unrelated table named outbox_tasks: it lacks columns that every version of our schema has.
SELECT count(*) > 0 AND total(name IN ('claim_token', 'lost_count', 'settled_at')) < 3 FROM pragma_table_info('outbox_tasks')

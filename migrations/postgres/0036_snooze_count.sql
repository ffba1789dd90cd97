-- Counts the snoozes of each job. A constant default does not rewrite the table.

alter table {schema}.outbox_tasks add if not exists snooze_count int not null default 0;
comment on column {schema}.outbox_tasks.snooze_count is 'How often a worker has snoozed the job.';

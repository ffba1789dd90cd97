-- The worker of a job's failed attempt.
alter table {schema}.outbox_tries add column if not exists worker text;

-- After ALTER SEQUENCE ... RESTART, last_value is the next value to assign.
select case when is_called then last_value else last_value - 1 end from {schema}.outbox_tasks_seq_seq

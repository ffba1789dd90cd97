INSERT INTO outbox_actions (who, what, filter, command, total, selected, processed, interval_us, state, runner, lease_until)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?6, ?7, 'running', ?8, ?9)

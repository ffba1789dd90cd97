SELECT s.name, s.revision, s.created_at, s.last_tick, s.checked_until, s.paused_at, s.state, t.status, t.failed_at IS NOT NULL,
    (SELECT max(scheduled_at) FROM outbox_schedule_runs AS run
     WHERE run.name = s.name AND run.status = 'PUBLISHED' AND run.scheduled_at <= (julianday('now') - 2440587.5) * 86400000)
FROM outbox_schedules AS s LEFT JOIN outbox_tasks AS t ON t.id = s.last_id

UPDATE outbox_schedules SET revision = revision + 1, checked_until = max(coalesce(checked_until, last_tick), ?3)
WHERE name = ?1 AND revision = ?2

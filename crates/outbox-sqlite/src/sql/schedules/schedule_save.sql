UPDATE outbox_schedules SET revision = revision + 1, created_at = ?3, last_tick = ?4, checked_until = ?5, paused_at = ?6,
    state = ?7, definition = coalesce(?8, definition), last_id = coalesce(?9, last_id)
WHERE name = ?1 AND revision = ?2

CASE WHEN {is_repeated} OR EXISTS (SELECT 1 FROM outbox_tasks AS existing WHERE existing.id = outbox_id)
    THEN lower(printf('%08x-%04x-7%.3s-%.1s%.3s-%s',
        CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) >> 16,
        CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) & 65535,
        hex(randomblob(2)), substr('89ab', 1 + (random() & 3)), hex(randomblob(2)), hex(randomblob(6))))
    ELSE outbox_id END

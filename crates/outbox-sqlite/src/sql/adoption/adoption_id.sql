CASE WHEN {is_repeated} OR EXISTS (SELECT 1 FROM outbox_tasks AS existing WHERE existing.id = outbox_id)
    THEN lower(printf('%s-%s-4%.3s-%.1s%.3s-%s', hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)),
        substr('89ab', 1 + (random() & 3)), hex(randomblob(2)), hex(randomblob(6))))
    ELSE outbox_id END

UPDATE outbox_actions SET total = ?3, selected = ?4, processed = ?4 WHERE no = ?1 AND runner = ?2 AND command IS NOT NULL

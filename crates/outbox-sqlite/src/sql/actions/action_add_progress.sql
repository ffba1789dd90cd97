UPDATE outbox_actions SET processed = processed + ?3, events = events + ?4 WHERE no = ?1 RETURNING runner IS ?2

UPDATE outbox_actions SET processed = processed + ?2 WHERE no = ?1

SELECT what FROM outbox_actions WHERE no = ?1 AND runner = ?2 AND command IS NOT NULL AND selected = total

INSERT INTO outbox_action_selection (action, ordinal, id, target) SELECT ?1, ?2 + key, value, ?4 FROM json_each(?3)

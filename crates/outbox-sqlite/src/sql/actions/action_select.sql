INSERT INTO outbox_action_selection (action, ordinal, id, change, target) SELECT ?1, ?2 + key, value, ?4, ?5 FROM json_each(?3)

-- Lists the rows of the endpoint ?2 in queue ?1 whose error starts with ?3, and its other retries too if ?4 is true.
SELECT seq FROM outbox_tasks INDEXED BY outbox_parked
WHERE queue = ?1 AND aggregate_type = 'endpoint:' || ?2 AND settled_at IS NULL AND available_at IS NOT NULL
    AND (instr(last_error, ?3) = 1 OR ?4 AND last_error IS NOT NULL AND held_since IS NULL)

-- Changes the marks and the token together, and only if the sides agree. With its new xid, a cleared row is found by every cursor.
WITH agreed AS (
    UPDATE {schema}.outbox_reader SET token = {token}::bigint
    WHERE {reader_row} AND token IN ({seen}::bigint, {token}::bigint) AND EXISTS (SELECT FROM {schema}.outbox_tasks WHERE {selected})
    RETURNING ctid AS location),
marked AS (
    UPDATE {schema}.outbox_tasks SET held = {is_held}::boolean, xid = CASE WHEN {is_held}::boolean THEN xid ELSE pg_current_xact_id() END
    WHERE {selected} AND EXISTS (SELECT FROM agreed))
SELECT location FROM agreed

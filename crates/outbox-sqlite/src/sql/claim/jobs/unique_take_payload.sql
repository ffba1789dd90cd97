-- Gives row ?1 the payload and headers of row ?2, unless it has them already.
UPDATE outbox_tasks SET payload = newest.payload, content_type = newest.content_type, headers = newest.headers
FROM outbox_tasks AS newest
WHERE outbox_tasks.seq = ?1 AND newest.seq = ?2
  AND (outbox_tasks.payload, outbox_tasks.content_type, outbox_tasks.headers) IS NOT (newest.payload, newest.content_type, newest.headers)

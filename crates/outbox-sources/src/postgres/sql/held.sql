-- Returns a page of held rows. Without any, it returns one row that has only the token.
SELECT reader.*, (SELECT seq FROM {schema}.outbox_tasks WHERE held ORDER BY seq + 0 DESC LIMIT 1) AS highest, page.*
FROM (SELECT ctid AS location, token FROM {schema}.outbox_reader WHERE {reader_row}) AS reader LEFT JOIN (
    SELECT seq, inserted_us FROM {schema}.outbox_tasks WHERE held AND seq + 0 > {after}::bigint ORDER BY seq + 0 LIMIT {limit}::bigint
    ) AS page ON true

SELECT head.*, version, min_version, token, holder, (date_part('epoch', lease_until) * 1000000)::bigint AS lease_until,
    (lease_until BETWEEN now() AND now() + interval '1 minute')::int AS is_leased,
    greatest(held_seq, (SELECT seq FROM {schema}.outbox_tasks WHERE seq >= first_unmarked ORDER BY seq DESC LIMIT 1)) AS highest
FROM ({head}) AS head LEFT JOIN {schema}.outbox_reader ON one = 1

-- Joins the rows in a JSON array of [seq, inserted_us] by the primary key. A range or a scan would also lock other rows.
JSON_TABLE('{keys}', '$[*]' COLUMNS (seq BIGINT PATH '$[0]', inserted_us BIGINT PATH '$[1]')) AS selected
STRAIGHT_JOIN outbox_tasks AS task FORCE INDEX (PRIMARY) ON task.seq = selected.seq AND task.inserted_us = selected.inserted_us

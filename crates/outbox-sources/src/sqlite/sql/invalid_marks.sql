-- Each condition is one range of the index. A column of SQLite can also have a fraction or text.
SELECT seq, inserted_us FROM outbox_tasks WHERE held < 0
UNION ALL SELECT seq, inserted_us FROM outbox_tasks WHERE held > 0 AND held < 1
UNION ALL SELECT seq, inserted_us FROM outbox_tasks WHERE held > 1
LIMIT ?1

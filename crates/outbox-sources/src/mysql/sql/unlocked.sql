-- MySQL cannot apply SKIP LOCKED to JSON_TABLE, and MariaDB has no OF. Only MySQL runs the code in the comment.
SELECT task.seq, task.inserted_us FROM {selected_rows}
FOR UPDATE /*!80001 OF task */ SKIP LOCKED

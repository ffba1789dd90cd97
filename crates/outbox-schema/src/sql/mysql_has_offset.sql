-- Returns a row if the source has an offset. A user that may only insert can run this, but cannot see outbox_reader.
SHOW FULL COLUMNS FROM {table} WHERE `Comment` = 'Keys use outbox_reader.id_offset'

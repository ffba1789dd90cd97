-- Returns a row if no transaction was open before this statement. Send it with the simple query protocol, because each
-- message of the extended protocol advances the statement's timestamp.
SELECT 1 WHERE transaction_timestamp() = statement_timestamp()

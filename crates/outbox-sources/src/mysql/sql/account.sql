-- Returns the account as a GRANT needs it. A user's name can contain @, but a host cannot.
SELECT CONCAT(QUOTE(LEFT(account, CHAR_LENGTH(account) - CHAR_LENGTH(host) - 1)), '@', QUOTE(host)) AS account
FROM (SELECT CURRENT_USER() AS account, SUBSTRING_INDEX(CURRENT_USER(), '@', -1) AS host) AS session

-- Returns whether this role can read the health of endpoints, or NULL if the table does not exist.
select has_column_privilege(to_regclass(format('%I.outbox_endpoints', {schema_literal})), 'failing_since', 'SELECT')

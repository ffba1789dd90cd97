CREATE TRIGGER {trigger} AFTER INSERT ON {table} BEGIN
{version}
{statements}
END

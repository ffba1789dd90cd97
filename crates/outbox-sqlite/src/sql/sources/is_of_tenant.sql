-- Whether the row t came from the source's tenant ?17. Its name starts the aggregate id, but in a delivery it follows a type that can
-- contain slashes. Fan-out writes a delivery's headers without spaces, so a search of their text is exact.
CASE WHEN substr(t.aggregate_type, 1, 9) = 'endpoint:' THEN instr(t.headers, '"x-outbox-source":"' || ?17 || '"') > 0
    ELSE substr(t.aggregate_id, 1, length(?17) + 1) = ?17 || '/' END

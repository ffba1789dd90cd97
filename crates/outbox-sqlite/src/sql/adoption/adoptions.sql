-- ?1 is the trigger version. A trigger that links rows to their events needs the trigger that uses those links.
SELECT source, options, pending, NULL,
    EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = source COLLATE NOCASE),
    t.name IS NOT NULL AND (instr(t.sql, 'outbox_adopted_rows') = 0
        OR EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND name = 'outbox_recopy_' || source)),
    instr(t.sql, ?1) IS 0
FROM outbox_adoptions
    LEFT JOIN sqlite_master AS t ON t.type = 'trigger' AND t.name = 'outbox_adopt_' || source AND t.tbl_name = source COLLATE NOCASE
ORDER BY source

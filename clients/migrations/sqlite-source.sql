{include migrations/sqlite-source/0002_source.sql}

{include migrations/mysql/0002_source.sql}

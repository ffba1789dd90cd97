//! Embeds the SQL statements for each database. `{table}` is a placeholder for the table name.

pub(crate) const POSTGRES_ONCE: &str = include_str!("sql/postgres_once.sql");
pub(crate) const SQLITE_ONCE: &str = include_str!("sql/sqlite_once.sql");

#[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
pub(crate) mod postgres {
    pub(crate) use super::POSTGRES_ONCE as ONCE;

    pub(crate) const FIRST_OF: &str = include_str!("sql/postgres_first_of.sql");
    pub(crate) const PURGE: &str = include_str!("sql/postgres_purge.sql");
    pub(crate) const ADVANCE: &str = include_str!("sql/postgres_advance.sql");
    pub(crate) const LAST_SEEN: &str = include_str!("sql/postgres_last_seen.sql");
}

#[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
pub(crate) mod sqlite {
    pub(crate) use super::SQLITE_ONCE as ONCE;

    pub(crate) const PURGE: &str = include_str!("sql/sqlite_purge.sql");
    pub(crate) const ADVANCE: &str = include_str!("sql/sqlite_advance.sql");
    pub(crate) const LAST_SEEN: &str = include_str!("sql/sqlite_last_seen.sql");

    const FIRST_OF: &str = include_str!("sql/sqlite_first_of.sql");

    pub(crate) fn first_of(rows: usize) -> String {
        FIRST_OF.replace("{rows}", &vec!["(?)"; rows].join(","))
    }
}

#[cfg(feature = "mysql")]
pub(crate) mod mysql {
    pub(crate) const IS_SUITABLE: &str = include_str!("sql/mysql_is_suitable.sql");
    pub(crate) const FIND: &str = include_str!("sql/mysql_find.sql");
    pub(crate) const ONCE: &str = include_str!("sql/mysql_once.sql");
    pub(crate) const EXPIRED: &str = include_str!("sql/mysql_expired.sql");
    pub(crate) const PURGE: &str = include_str!("sql/mysql_purge.sql");
    pub(crate) const LOCK_KEY: &str = include_str!("sql/mysql_lock_key.sql");
    pub(crate) const ADVANCE: &str = include_str!("sql/mysql_advance.sql");
    pub(crate) const LAST_SEEN: &str = include_str!("sql/mysql_last_seen.sql");
}

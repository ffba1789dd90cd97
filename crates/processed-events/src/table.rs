//! Validates and quotes table names, and substitutes them into SQL.

use crate::ProcessedError;

/// Maximum length of a schema name, in bytes. PostgreSQL would truncate a longer name.
pub const MAX_SCHEMA_BYTES: usize = 63;

/// Maximum length of a table name, in bytes. The table name plus a suffix forms the index name, which must
/// fit PostgreSQL's 63-byte limit.
pub const MAX_TABLE_BYTES: usize = 63 - INDEX_SUFFIX.len();

const INDEX_SUFFIX: &str = "_processed_at";

/// The database engine to generate SQL for. For MySQL, the tables have the method `mysql_sql` instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// SQLite.
    Sqlite,
}

/// The SQL templates that create a table on each engine.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Migrations {
    postgres: &'static str,
    #[cfg(feature = "mysql")]
    mysql: &'static str,
    sqlite: &'static str,
}

pub(crate) static PROCESSED_EVENTS: Migrations = Migrations {
    postgres: include_str!("../migrations/postgres/0001_processed_events.sql"),
    #[cfg(feature = "mysql")]
    mysql: include_str!("../migrations/mysql/0001_processed_events.sql"),
    sqlite: include_str!("../migrations/sqlite/0001_processed_events.sql"),
};

pub(crate) static PROCESSED_SEQS: Migrations = Migrations {
    postgres: include_str!("../migrations/postgres/0001_processed_seqs.sql"),
    #[cfg(feature = "mysql")]
    mysql: include_str!("../migrations/mysql/0001_processed_seqs.sql"),
    sqlite: include_str!("../migrations/sqlite/0001_processed_seqs.sql"),
};

/// A validated table name and the SQL that creates the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    schema: Option<String>,
    name: String,
    migrations: &'static Migrations,
}

/// Implements the constructors and `sql` for a driver's table handle.
macro_rules! named_table {
    (ProcessedEvents) => {
        named_table!(ProcessedEvents, PROCESSED_EVENTS);

        impl Default for ProcessedEvents {
            fn default() -> Self {
                Self { table: $crate::table::Table::processed_events() }
            }
        }
    };
    (SeqGuard) => {
        named_table!(SeqGuard, PROCESSED_SEQS);

        impl SeqGuard {
            /// Returns a handle to the consumer's own table, such as `billing_seqs` for the consumer `billing`.
            ///
            /// # Errors
            /// Returns [`ProcessedError::Invalid`](crate::ProcessedError::Invalid) unless the name consists of the characters
            /// `A-Za-z0-9_.-`. For a name of more than 45 characters, choose a table with [`Self::in_table`].
            pub fn for_consumer(consumer: &str) -> Result<Self, $crate::ProcessedError> {
                $crate::validate::validate_consumer(consumer)?;
                Self::in_table(&format!("{consumer}_seqs"))
            }
        }
    };
    ($type:ident, $migrations:ident) => {
        impl $type {
            /// Returns a handle to the table named `table`. PostgreSQL looks it up in the `search_path`.
            ///
            /// The name is quoted and used verbatim, including dots and uppercase letters.
            ///
            /// # Errors
            /// Returns [`ProcessedError::Invalid`](crate::ProcessedError::Invalid) if the name is empty or
            /// contains NUL or braces. Returns [`ProcessedError::TooLarge`](crate::ProcessedError::TooLarge)
            /// if it exceeds [`MAX_TABLE_BYTES`](crate::MAX_TABLE_BYTES).
            pub fn in_table(table: &str) -> Result<Self, $crate::ProcessedError> {
                Ok(Self { table: $crate::table::Table::new(None, table, &$crate::table::$migrations)? })
            }

            /// Returns a handle to a table in an existing schema. On MySQL, `schema` names a database, and on SQLite
            /// an attached database.
            ///
            /// On SQLite, keep this table in the same file as the data that your consumer changes. In WAL
            /// mode, a commit to several files is not atomic.
            ///
            /// # Errors
            /// Returns the same errors as [`Self::in_table`] for either name. The limit for the schema name
            /// is [`MAX_SCHEMA_BYTES`](crate::MAX_SCHEMA_BYTES).
            pub fn in_schema(schema: &str, table: &str) -> Result<Self, $crate::ProcessedError> {
                Ok(Self {
                    table: $crate::table::Table::new(Some(schema), table, &$crate::table::$migrations)?,
                })
            }

            /// Returns idempotent SQL that creates the table, for use in a migration tool.
            #[must_use]
            pub fn sql(&self, engine: $crate::Engine) -> String {
                self.table.migration(engine)
            }
        }
    };
}

pub(crate) use named_table;

impl Table {
    pub(crate) fn processed_events() -> Self {
        Self { schema: None, name: "processed_events".to_owned(), migrations: &PROCESSED_EVENTS }
    }

    pub(crate) fn new(
        schema: Option<&str>,
        name: &str,
        migrations: &'static Migrations,
    ) -> Result<Self, ProcessedError> {
        check("table", name, MAX_TABLE_BYTES)?;
        schema.map_or(Ok(()), |schema| check("schema", schema, MAX_SCHEMA_BYTES))?;
        Ok(Self { schema: schema.map(str::to_owned), name: name.to_owned(), migrations })
    }

    /// Replaces `{table}` in `sql` with this table's quoted name.
    pub(crate) fn render(&self, sql: &str) -> String {
        sql.replace("{table}", &self.qualified(&self.name))
    }

    /// Returns the SQL that creates the table.
    ///
    /// In `CREATE INDEX`, PostgreSQL expects the schema on the table name, whereas SQLite expects it on the
    /// index name.
    pub(crate) fn migration(&self, engine: Engine) -> String {
        let index = format!("{}{INDEX_SUFFIX}", self.name);
        let (sql, index) = match engine {
            Engine::Postgres => (self.migrations.postgres, quoted(&index)),
            Engine::Sqlite => (self.migrations.sqlite, self.qualified(&index)),
        };
        self.render(sql).replace("{index}", &index).replace("{name}", &quoted(&self.name))
    }

    /// Returns a PostgreSQL query that has a row if there is nothing to create. It has no parameters, so that it needs no
    /// prepared statement behind a transaction pooler.
    #[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
    pub(crate) fn is_migrated_query(&self) -> String {
        let literal = |text: &str| format!("E'{}'", text.replace('\\', r"\\").replace('\'', "''"));
        include_str!("sql/postgres_is_migrated.sql")
            .replace("{schema_name}", &self.schema.as_deref().map_or_else(|| "NULL".to_owned(), literal))
            .replace("{table_name}", &literal(&self.name))
    }

    /// Statements sent to PostgreSQL in one string share a transaction, so the lock is held until the migration finishes.
    #[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
    pub(crate) fn locked_migration(&self) -> String {
        format!("{}{}", include_str!("sql/postgres_lock.sql"), self.migration(Engine::Postgres))
    }

    fn qualified(&self, name: &str) -> String {
        match &self.schema {
            Some(schema) => format!("{}.{}", quoted(schema), quoted(name)),
            None => quoted(name),
        }
    }
}

#[cfg(feature = "mysql")]
impl Table {
    /// Works like [`Self::render`], but with backticks, which quote a name in every `sql_mode`.
    pub(crate) fn render_mysql(&self, sql: &str) -> String {
        let names = self.schema.iter().chain([&self.name]);
        let quoted: Vec<_> = names.map(|name| format!("`{}`", name.replace('`', "``"))).collect();
        sql.replace("{table}", &quoted.join("."))
    }

    pub(crate) fn mysql_migration(&self) -> String {
        self.render_mysql(self.migrations.mysql)
    }

    pub(crate) fn schema_and_name(&self) -> (Option<&str>, &str) {
        (self.schema.as_deref(), &self.name)
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn check(field: &'static str, name: &str, limit: usize) -> Result<(), ProcessedError> {
    if name.is_empty() || name.contains(['\0', '{', '}']) {
        let reason = "must not be empty or contain NUL, `{` or `}`".to_owned();
        return Err(ProcessedError::Invalid { field, reason });
    }
    if name.len() > limit {
        let (actual, limit) = (name.len() as u64, limit as u64);
        return Err(ProcessedError::TooLarge { field, actual, limit, unit: "bytes" });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(schema: Option<&str>, name: &str) -> Result<Table, ProcessedError> {
        Table::new(schema, name, &PROCESSED_EVENTS)
    }

    #[test]
    fn table_and_schema_names_are_quoted_verbatim() {
        let plain = table(None, "billing.processed").unwrap();
        assert_eq!(plain.render("DELETE FROM {table}"), "DELETE FROM \"billing.processed\"");
        let odd = table(Some("my \"schema"), "a\"b").unwrap();
        assert_eq!(odd.render("{table}"), "\"my \"\"schema\".\"a\"\"b\"");
        for (engine, index) in [
            (Engine::Postgres, "\"a\"\"b_processed_at\" ON \"my \"\"schema\".\"a\"\"b\""),
            (Engine::Sqlite, "\"my \"\"schema\".\"a\"\"b_processed_at\" ON \"a\"\"b\""),
        ] {
            let sql = odd.migration(engine);
            assert!(sql.contains(&format!("CREATE INDEX IF NOT EXISTS {index} (processed_at);")), "{sql}");
            assert!(!sql.contains(['{', '}']), "{sql}");
        }
    }

    #[test]
    fn invalid_names_are_rejected() {
        for (schema, name, expected) in [
            (None, String::new(), "table: must not be empty"),
            (None, "a\0b".to_owned(), "table: must not be empty or contain NUL"),
            (None, "{name}".to_owned(), "table: must not be empty or contain NUL, `{`"),
            (None, "x".repeat(51), "table: 51 bytes, at most 50 are allowed"),
            (Some(""), "a".to_owned(), "schema: must not be empty"),
        ] {
            let error = table(schema, &name).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
        assert!(table(Some(&"s".repeat(63)), &"x".repeat(50)).is_ok());
    }
}

//! Applies the embedded schema migrations, renders them as SQL scripts, and checks a database's schema
//! version.

use outbox_store::SchemaState;
use rusqlite::Connection;

use crate::error::Error;

/// A forward-only schema migration.
struct Migration {
    version: i64,
    name: &'static str,
    /// Whether relays that predate this migration can no longer use the migrated tables.
    breaking: bool,
    sql: &'static str,
}

const MIGRATIONS: &[Migration] = &[
    Migration {
        version: 1,
        name: "outbox",
        breaking: true,
        sql: include_str!("../migrations/0001_outbox.sql"),
    },
    Migration {
        version: 2,
        name: "insert_guard",
        breaking: false,
        sql: include_str!("../migrations/0002_insert_guard.sql"),
    },
    Migration {
        version: 3,
        name: "operate",
        breaking: false,
        sql: include_str!("../migrations/0003_operate.sql"),
    },
    Migration {
        version: 4,
        name: "by_hand",
        breaking: false,
        sql: include_str!("../migrations/0004_by_hand.sql"),
    },
    Migration {
        version: 5,
        name: "manual_changes",
        breaking: false,
        sql: include_str!("../migrations/0005_manual_changes.sql"),
    },
    Migration { version: 6, name: "jobs", breaking: false, sql: include_str!("../migrations/0006_jobs.sql") },
    Migration {
        version: 7,
        name: "durable_actions",
        breaking: false,
        sql: include_str!("../migrations/0007_durable_actions.sql"),
    },
    Migration {
        version: 8,
        name: "limits_and_schedules",
        breaking: false,
        sql: include_str!("../migrations/0008_limits_and_schedules.sql"),
    },
    Migration {
        version: 9,
        name: "reused_ids",
        breaking: false,
        sql: include_str!("../migrations/0009_reused_ids.sql"),
    },
    Migration {
        version: 10,
        name: "rate_burst",
        breaking: false,
        sql: include_str!("../migrations/0010_rate_burst.sql"),
    },
    Migration {
        version: 11,
        name: "schedule_state",
        breaking: false,
        sql: include_str!("../migrations/0011_schedule_state.sql"),
    },
    Migration {
        version: 12,
        name: "snoozes",
        breaking: false,
        sql: include_str!("../migrations/0012_snoozes.sql"),
    },
    Migration {
        version: 13,
        name: "routing",
        breaking: false,
        sql: include_str!("../migrations/0013_routing.sql"),
    },
    Migration {
        version: 14,
        name: "unique_jobs",
        breaking: false,
        sql: include_str!("../migrations/0014_unique_jobs.sql"),
    },
    Migration {
        version: 15,
        name: "bounded_claims",
        breaking: false,
        sql: include_str!("../migrations/0015_bounded_claims.sql"),
    },
    Migration {
        version: 16,
        name: "endpoint_lines",
        breaking: false,
        sql: include_str!("../migrations/0016_endpoint_lines.sql"),
    },
    Migration {
        version: 17,
        name: "attempt_workers",
        breaking: false,
        sql: include_str!("../migrations/0017_attempt_workers.sql"),
    },
    Migration {
        version: 18,
        name: "ages",
        breaking: false,
        sql: include_str!("../migrations/0018_ages.sql"),
    },
    Migration {
        version: 19,
        name: "sources",
        breaking: false,
        sql: include_str!("../migrations/0019_sources.sql"),
    },
    Migration {
        version: 20,
        name: "limit_overrides",
        breaking: false,
        sql: include_str!("../migrations/0020_limit_overrides.sql"),
    },
    Migration {
        version: 21,
        name: "source_rows",
        breaking: false,
        sql: include_str!("../migrations/0021_source_rows.sql"),
    },
    Migration {
        version: 22,
        name: "inserted_times",
        breaking: false,
        sql: include_str!("../migrations/0022_inserted_times.sql"),
    },
    Migration {
        version: 23,
        name: "whole_results",
        breaking: false,
        sql: include_str!("../migrations/0023_whole_results.sql"),
    },
    Migration {
        version: 24,
        name: "identity",
        breaking: false,
        sql: include_str!("../migrations/0024_identity.sql"),
    },
    Migration {
        version: 25,
        name: "urgent_jobs",
        breaking: false,
        sql: include_str!("../migrations/0025_urgent_jobs.sql"),
    },
    Migration {
        version: 26,
        name: "forms_and_failed_at",
        breaking: false,
        sql: include_str!("../migrations/0026_forms_and_failed_at.sql"),
    },
    Migration {
        version: 27,
        name: "holds",
        breaking: false,
        sql: include_str!("../migrations/0027_holds.sql"),
    },
    Migration {
        version: 28,
        name: "rescheduled_jobs",
        breaking: false,
        sql: include_str!("../migrations/0028_rescheduled_jobs.sql"),
    },
];

const TABLE: &str = include_str!("sql/migrations/migrations_table.sql");

/// Returns all migrations as one script, for use with your own migration tool. Running the script, for
/// example with `sqlite3`, has the same effect as `outbox migrate up`.
#[must_use]
pub fn migrations_sql() -> String {
    migrations_sql_after(0)
}

/// Returns a script with the migrations that are newer than `version`. If there are none, the script contains
/// only a comment.
#[must_use]
pub fn migrations_sql_after(version: i64) -> String {
    let sql = migrations_sql_in_transaction(version);
    if version >= newest() {
        return sql;
    }
    let wal = "-- This setting is persistent and cannot be changed in a transaction.\nPRAGMA journal_mode = WAL;\n\n";
    format!("{}BEGIN IMMEDIATE;\n{sql}\nCOMMIT;\n", if version < 1 { wal } else { "" })
}

/// Returns the script of [`migrations_sql_after`] without `BEGIN` and `COMMIT`, for a tool that provides the
/// transaction.
///
/// You must set the journal mode to WAL separately, because it cannot be changed inside a transaction.
#[must_use]
pub fn migrations_sql_in_transaction(version: i64) -> String {
    let newest = newest();
    if version >= newest {
        return format!("-- Nothing to do: the newest migration is {newest}.\n");
    }
    let mut sql = if version < 1 { format!("\n{TABLE}") } else { String::new() };
    for migration in MIGRATIONS.iter().filter(|migration| migration.version > version) {
        sql.push_str(&format!("\n{}\n{}", migration.sql, record(migration)));
    }
    sql
}

/// Returns the SQL that records a migration in `_outbox_migrations`.
fn record(Migration { version, name, breaking, .. }: &Migration) -> String {
    let breaking = i32::from(*breaking);
    format!(
        "INSERT INTO _outbox_migrations (version, name, breaking) VALUES ({version}, '{name}', {breaking});\n"
    )
}

fn newest() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}

/// Tries to switch the database to WAL mode, and returns the resulting journal mode. The setting is
/// persistent.
pub(crate) fn set_wal(conn: &Connection) -> rusqlite::Result<String> {
    conn.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))
}

pub(crate) fn is_wal(conn: &Connection) -> rusqlite::Result<bool> {
    let mode: String = conn.query_row("PRAGMA journal_mode", [], |row| row.get(0))?;
    Ok(mode.eq_ignore_ascii_case("wal"))
}

pub(crate) fn check_wal(mode: &str) -> Result<(), Error> {
    if mode.eq_ignore_ascii_case("wal") {
        return Ok(());
    }
    Err(Error::unfit(format!(
        "the SQLite file's journal mode is {mode:?} but must be WAL: make sure that the file is on a local \
         disk and that no other process has it open, then run `outbox migrate up`"
    )))
}

/// Fails if the database already has an unrelated table named `outbox_tasks`.
pub(crate) fn reject_foreign_table(conn: &Connection) -> Result<(), Error> {
    if conn.query_row(include_str!("sql/migrations/foreign_table.sql"), [], |row| row.get(0))? {
        return Err(Error::unfit(
            "the table outbox_tasks was not created by outbox (its columns differ) and was left unchanged. SQLite has no \
             equivalent of `store.postgres.schema`, so the table must be renamed before you migrate. Afterwards, \
             `outbox adopt` can deliver its events (see docs/migrating.md). Update your application to use the new name, \
             and run: ALTER TABLE outbox_tasks RENAME TO app_outbox_tasks",
        ));
    }
    Ok(())
}

/// Applies the pending migrations in the caller's transaction, and returns their versions.
pub(crate) fn migrate(conn: &Connection) -> Result<Vec<i64>, Error> {
    let applied = apply_pending(conn)?;
    let version: i64 = conn.query_row("SELECT max(version) FROM _outbox_migrations", [], |row| row.get(0))?;
    // A newer release may have dropped tables that this one knows.
    if applied.len() < MIGRATIONS.len() && version == newest() {
        require_tables(conn)?;
    }
    Ok(applied)
}

/// Fails if the database lacks a table that the migrations create.
fn require_tables(conn: &Connection) -> Result<(), Error> {
    let tables = |conn: &Connection| -> rusqlite::Result<Vec<String>> {
        let mut names = conn.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")?;
        names.query_map([], |row| row.get(0))?.collect()
    };
    let (expected, found) = (Connection::open_in_memory()?, tables(conn)?);
    apply_pending(&expected)?;
    match tables(&expected)?.iter().find(|name| !found.contains(name)) {
        None => Ok(()),
        Some(name) => Err(Error::unfit(format!(
            "cannot migrate: the table {name} is missing, although its migration is recorded. Restore it from \
             a backup, or create it as the output of `outbox migrate sql` does"
        ))),
    }
}

fn apply_pending(conn: &Connection) -> Result<Vec<i64>, Error> {
    conn.execute_batch(TABLE)?;
    let mut applied = Vec::new();
    for migration in MIGRATIONS {
        let done: bool = conn.query_row(
            "SELECT EXISTS (SELECT 1 FROM _outbox_migrations WHERE version = ?1)",
            [migration.version],
            |row| row.get(0),
        )?;
        if done {
            continue;
        }
        conn.execute_batch(migration.sql)?;
        conn.execute_batch(&record(migration))?;
        applied.push(migration.version);
    }
    Ok(applied)
}

pub(crate) fn state(conn: &Connection) -> Result<SchemaState, Error> {
    reject_foreign_table(conn)?;
    let exists: bool = conn.query_row(
        "SELECT EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = '_outbox_migrations')",
        [],
        |row| row.get(0),
    )?;
    if !exists {
        return Ok(SchemaState::Missing);
    }
    let mut list = conn.prepare("SELECT version, breaking FROM _outbox_migrations")?;
    let applied: Vec<(i64, bool)> =
        list.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?.collect::<Result<_, _>>()?;
    let known: Vec<i64> = MIGRATIONS.iter().map(|migration| migration.version).collect();
    let state = SchemaState::of(&applied, &known);
    if matches!(state, SchemaState::Current { .. }) {
        check_wal(&conn.query_row("PRAGMA journal_mode", [], |row| row.get::<_, String>(0))?)?;
    }
    Ok(state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_fails_if_a_recorded_table_is_missing() {
        let conn = Connection::open_in_memory().unwrap();
        migrate(&conn).unwrap();
        assert!(migrate(&conn).unwrap().is_empty());
        conn.execute_batch("DROP TABLE outbox_limits").unwrap();
        assert!(format!("{:?}", migrate(&conn)).contains("outbox_limits is missing"));
    }
}

/// Generates the files that follow from the list of migrations.
///
/// A test fails if its file is stale. To rewrite the files, run `UPDATE_EXPECT=1 scripts/test reference`.
#[cfg(test)]
mod reference {
    use expect_test::expect_file;

    use super::*;

    const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

    const TABLES_HEADER: &str = "# SQLite tables and indexes

<!-- Generated. To update this page, run: UPDATE_EXPECT=1 scripts/test reference -->

These are the tables and indexes after all migrations. To create them, run `outbox migrate up`. The
[schema reference](../docs/reference/schema.md) describes the columns that applications may use.
";

    #[test]
    fn the_page_of_tables_is_up_to_date() {
        const TABLES: &str = "
            SELECT tbl_name, group_concat(sql || ';', char(10) ORDER BY type DESC, name) FROM sqlite_schema
            WHERE type IN ('table', 'index') AND name NOT LIKE 'sqlite%' GROUP BY 1 ORDER BY 1";
        let conn = Connection::open_in_memory().unwrap();
        migrate(&conn).unwrap();
        let mut page = TABLES_HEADER.to_owned();
        let mut tables = conn.prepare(TABLES).unwrap();
        for table in tables.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap() {
            let (name, sql): (String, String) = table.unwrap();
            page += &format!("\n## {name}\n\n```sql\n{sql}\n```\n");
        }
        expect_file![format!("{ROOT}/migrations/sqlite-tables.md")].assert_eq(&page);
    }

    #[test]
    fn the_clients_script_is_up_to_date() {
        let mut script =
            "{include crates/outbox-sqlite/src/sql/migrations/migrations_table.sql}\n".to_owned();
        for migration @ Migration { version, name, .. } in MIGRATIONS {
            script += &format!("{{include migrations/sqlite/{version:04}_{name}.sql}}{}", record(migration));
        }
        expect_file![format!("{ROOT}/clients/migrations/sqlite.sql")].assert_eq(&script);
    }
}

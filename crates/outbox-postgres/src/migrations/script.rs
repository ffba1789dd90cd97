//! Assembles the SQL that `migrate up` runs. The schema placeholders are filled in last.

use std::fmt::Write as _;

use super::list::{Change, FUNCTIONS, Index, Migration, TABLES, WEBHOOK_RELATIONS, function_names};

/// Creates the schema and the `outbox_migrations` table, unless they exist.
pub(super) const CREATE_MIGRATIONS_TABLE: &str = include_str!("../sql/migrations/migrations_table.sql");

/// Selects the newest migration that has run on the schema, whatever `outbox_migrations` records.
pub(super) const SCHEMA_VERSION: &str = include_str!("../sql/migrations/schema_version.sql");

/// Separates the migrations that share one transaction from the indexes that are built after that transaction
/// commits.
pub(super) fn split<'a>(pending: &[&'a Migration]) -> (Vec<&'a Migration>, Vec<(&'a Migration, &'a Index)>) {
    let (mut transactional, mut indexes) = (Vec::new(), Vec::new());
    for &migration in pending {
        match &migration.change {
            Change::ConcurrentIndex(index) if !is_installation(pending) => indexes.push((migration, index)),
            _ => transactional.push(migration),
        }
    }
    (transactional, indexes)
}

/// Returns whether this is a first installation. No other session can see the new tables, so a first
/// installation needs neither locks nor concurrent index builds.
fn is_installation(pending: &[&Migration]) -> bool {
    pending.iter().any(|migration| migration.version == 1)
}

/// Returns the SQL that applies and records `pending`, which is the part of `upgrade` that shares a transaction.
/// The schema's version covers the whole upgrade, because each index is checked separately.
pub(super) fn transaction(upgrade: &[&Migration], pending: &[&Migration]) -> String {
    let Some(last) = upgrade.last() else { return String::new() };
    let with_versions = |sql: &str| {
        sql.replace("{last}", &last.version.to_string()).replace("{schema_version}", SCHEMA_VERSION)
    };
    let has_functions = pending.iter().any(|migration| matches!(migration.change, Change::Functions));
    let mut script = String::new();
    if has_functions {
        script += &with_names(include_str!("../sql/migrations/functions_before.sql"));
    }
    script += &include_str!("../sql/migrations/data_api_before.sql")
        .replace("{tables}", &[TABLES, WEBHOOK_RELATIONS].concat().join(" "))
        .replace("{api_roles}", include_str!("../sql/migrations/api_roles.sql"));
    if is_installation(pending) {
        script += CREATE_MIGRATIONS_TABLE;
    } else {
        script += &lock_tables(pending);
    }
    script += &with_versions(include_str!("../sql/migrations/migrations_before.sql"));
    for migration in pending {
        let _ = writeln!(script, "\n-- {}", migration.name);
        match &migration.change {
            Change::Sql { sql, .. } => script += sql,
            Change::ConcurrentIndex(index) => script += &index.in_transaction_sql(),
            Change::Functions => {}
        }
        script += &record(migration);
    }
    if has_functions {
        // The functions are in alphabetical order, so one can call another that does not exist yet.
        let _ =
            write!(script, "\nset check_function_bodies = off;\n{FUNCTIONS}reset check_function_bodies;\n");
        script += &with_names(include_str!("../sql/migrations/functions_after.sql"));
    }
    script += &with_versions(include_str!("../sql/migrations/migrations_after.sql"));
    script + include_str!("../sql/migrations/data_api_after.sql")
}

fn lock_tables(pending: &[&Migration]) -> String {
    let is_needed = |table: &&str| pending.iter().any(|migration| migration.change.locks().contains(table));
    let tables: Vec<&str> = TABLES.iter().chain(WEBHOOK_RELATIONS).copied().filter(is_needed).collect();
    if tables.is_empty() {
        return String::new();
    }
    include_str!("../sql/migrations/migrations_lock_tables.sql").replace("{tables}", &tables.join(" "))
}

/// Replaces the placeholders in `sql` with the names of the outbox's tables and functions. Exact names are
/// used because a pattern could also match an application's functions.
fn with_names(sql: &str) -> String {
    let names: Vec<&str> = function_names().collect();
    sql.replace("{functions}", &names.join(" ")).replace("{tables}", &TABLES.join(" "))
}

/// Returns the SQL that records a migration in `outbox_migrations`.
pub(super) fn record(migration: &Migration) -> String {
    let Migration { version, name, breaking, .. } = migration;
    format!(
        "insert into {{schema}}.outbox_migrations (version, name, breaking) values ({version}, '{name}', {breaking});\n"
    )
}

/// Returns the SQL that deletes a migration's row, if it has one.
pub(super) fn forget(migration: &Migration) -> String {
    format!("delete from {{schema}}.outbox_migrations where version = {};\n", migration.version)
}

/// Works like [`record`] after an index build, during which a publisher's row can have arrived.
pub(super) fn record_index(migration: &Migration) -> String {
    [forget(migration), record(migration)].concat()
}

impl Index {
    pub(super) fn is_valid_sql(&self) -> String {
        include_str!("../sql/migrations/index_is_valid.sql").replace("{index}", self.name)
    }

    pub(super) fn drop_sql(&self) -> String {
        self.fill(include_str!("../sql/migrations/index_drop.sql"))
    }

    pub(super) fn in_transaction_sql(&self) -> String {
        let create = self.sql.replace("index concurrently", "index");
        let template = self.sql.replace('\'', "''").replace("{schema}", "%1$I");
        self.fill(include_str!("../sql/migrations/index_in_transaction.sql"))
            .replace("{create}", &create)
            .replace("{create_template}", &template)
    }

    pub(super) fn after_commit_sql(&self) -> String {
        let create = self.sql.replace("index concurrently", "index concurrently if not exists");
        self.fill(include_str!("../sql/migrations/index_after_commit.sql")).replace("{create}", &create)
    }

    fn fill(&self, sql: &str) -> String {
        sql.replace("{is_valid}", &self.is_valid_sql()).replace("{index}", self.name)
    }
}

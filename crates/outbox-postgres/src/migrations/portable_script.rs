//! Assembles the script of `migrate sql` and of the clients, which finds the pending migrations when it runs.

use std::fmt::Write as _;

use outbox_store::StoreError;

use super::list::{Change, FUNCTIONS, MIGRATIONS, Migration, NEWEST, TABLES, WEBHOOK_RELATIONS};
use super::script::split;
use crate::sql::Schema;

const STATEMENTS_DIRECTORY: &str = "crates/outbox-postgres/src/sql/migrations";

macro_rules! statements {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../sql/migrations/", $name, ".sql")))),*] };
}

/// The statements that `apply_missing.sql` executes, each from the variable `v_NAME_sql`.
const STATEMENTS: &[(&str, &str)] = statements![
    "schema_version",
    "api_roles",
    "migrations_lock",
    "functions_before",
    "data_api_before",
    "migrations_table",
    "migrations_lock_tables",
    "migrations_before",
    "functions_after",
    "migrations_after",
    "data_api_after"
];

/// Returns all migrations as one SQL script for use with other migration tools.
///
/// The script skips the migrations that the database already has. It records the applied versions, so the
/// relay recognises the schema as up to date.
///
/// # Errors
/// Returns [`StoreError::Unfit`] if the schema name is invalid.
pub fn migrations_sql(schema: &str) -> Result<String, StoreError> {
    migrations_sql_after(schema, 0)
}

/// Returns a script like [`migrations_sql`] that contains only the migrations newer than `version`.
///
/// # Errors
/// Returns [`StoreError::Unfit`] if the schema name is invalid.
pub fn migrations_sql_after(schema: &str, version: i64) -> Result<String, StoreError> {
    print(schema, version, standalone)
}

/// Returns the script of [`migrations_sql_after`] without `begin` and `commit`, for tools that open their own
/// transaction.
///
/// # Errors
/// Returns [`StoreError::Unfit`] if the schema name is invalid.
pub fn migrations_sql_in_transaction(schema: &str, version: i64) -> Result<String, StoreError> {
    print(schema, version, in_transaction)
}

fn print(schema: &str, after: i64, assemble: fn(&[&Migration]) -> String) -> Result<String, StoreError> {
    let schema = Schema::new(schema)?;
    let pending: Vec<_> = MIGRATIONS.iter().filter(|migration| migration.version > after).collect();
    if pending.is_empty() {
        return Ok(format!("-- Nothing to do: the newest migration is {NEWEST}.\n"));
    }
    Ok(schema.render(&assemble(&pending)))
}

/// Returns a script that applies the migrations in one transaction and then builds their indexes
/// concurrently.
fn standalone(pending: &[&Migration]) -> String {
    let (_, indexes) = split(pending);
    let mut script = format!("begin;\n{}commit;\n", complete_statement(pending, !indexes.is_empty()));
    for (migration, index) in indexes {
        let _ = write!(script, "\n-- {}\n{}", migration.name, index.after_commit_sql());
    }
    script
}

pub(super) fn in_transaction(pending: &[&Migration]) -> String {
    complete_statement(pending, false)
}

fn complete_statement(pending: &[&Migration], defers_indexes: bool) -> String {
    let after = pending.first().map_or(0, |first| first.version - 1);
    statement(pending, defers_indexes, |_, sql| sql.to_owned()).replace("{after}", &after.to_string())
}

/// Returns one statement that applies those of `migrations` that the database lacks. `embed` gets the path and
/// the text of each SQL file, and returns what stands for that file in the statement.
pub(super) fn statement(
    migrations: &[&Migration],
    defers_indexes: bool,
    embed: fn(&str, &str) -> String,
) -> String {
    let literal = |path: &str, sql: &str| format!("$outbox_sql${}$outbox_sql$", embed(path, sql));
    let mut rows = String::new();
    for Migration { version, name, breaking, change } in migrations {
        let (locks, sql) = match change {
            Change::Sql { sql, locks, .. } => {
                (*locks, literal(&format!("migrations/postgres/{name}.sql"), sql))
            }
            Change::ConcurrentIndex(_) if defers_indexes => (&[][..], "''".to_owned()),
            Change::ConcurrentIndex(index) => (
                change.locks(),
                literal(&format!("clients/migrations/{name}.sql"), &index.in_transaction_sql()),
            ),
            Change::Functions => (change.locks(), "null".to_owned()),
        };
        let locks = if locks == TABLES { "v_tables".to_owned() } else { format!("'{}'", locks.join(" ")) };
        // The clients leave out migrations line by line.
        let _ = writeln!(rows, "    , ({version}, '{name}', {breaking}, {locks}, {sql})");
    }
    let mut statements = String::new();
    for (name, sql) in STATEMENTS {
        let sql = literal(&format!("{STATEMENTS_DIRECTORY}/{name}.sql"), sql);
        let _ = writeln!(statements, "  v_{name}_sql text := {sql};");
    }
    let has_functions = migrations.iter().any(|migration| matches!(migration.change, Change::Functions));
    format!(
        include_str!("../sql/migrations/portable_script.sql"),
        tables = TABLES.join(" "),
        webhook_relations = WEBHOOK_RELATIONS.join(" "),
        rows = rows.trim_end(),
        functions =
            literal("migrations/postgres/functions/**/*.sql", if has_functions { FUNCTIONS } else { "" }),
        statements = statements.trim_end(),
        body = embed(
            &format!("{STATEMENTS_DIRECTORY}/apply_missing.sql"),
            include_str!("../sql/migrations/apply_missing.sql")
        ),
    )
}

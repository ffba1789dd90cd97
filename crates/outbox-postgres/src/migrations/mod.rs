//! Defines, applies and prints the schema migrations. `migrations/README.md` explains how to add one.

mod infer_applied;
mod list;
mod migrator;
mod portable_script;
mod script;
mod state;

pub(crate) use list::{TABLES, TRIGGERS, WEBHOOK_RELATIONS};
pub(crate) use migrator::Migrator;
pub use portable_script::{migrations_sql, migrations_sql_after, migrations_sql_in_transaction};
pub(crate) use state::state;

#[cfg(test)]
mod tests;

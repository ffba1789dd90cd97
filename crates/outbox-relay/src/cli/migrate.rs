//! `outbox migrate`: applies, inspects or prints the schema migrations.

use anyhow::anyhow;
use outbox_admin::command_line::CommandLine;
use outbox_store::SchemaState;

use super::args::MigrateCommand;
use super::failure::Failure;
use super::out::{self, Format};
use super::{announce, database, signals};
use crate::config::ResolvedConfig;

/// Runs `outbox migrate`.
pub(super) async fn migrate(settings: &ResolvedConfig, command: MigrateCommand) -> Result<(), Failure> {
    match command {
        MigrateCommand::Up => up(settings).await,
        MigrateCommand::Status { format } => status(settings, format).await,
        MigrateCommand::Sql { after, no_transaction } => {
            let sql = settings.store.database.migrations_sql(after, !no_transaction)?;
            out::line(sql.trim_end())
        }
    }
}

async fn up(settings: &ResolvedConfig) -> Result<(), Failure> {
    let store = database::create(settings).await?;
    announce::database(settings);
    database::enable_wal(settings, &*store).await?;
    if let SchemaState::Newer { applied, known } = store.schema_state().await? {
        return Err(database::newer(applied, known).into());
    }
    let outcome = signals::shutdown()?.run_until_cancelled(store.migrate()).await;
    // If a signal interrupted the migration, `close` waits until the running SQL statement has been
    // cancelled.
    store.close().await;
    let applied =
        outcome.ok_or_else(|| anyhow!("the migration was interrupted: run `outbox migrate up` again"))??;
    if applied.is_empty() {
        return out::line("nothing to do");
    }
    applied.iter().try_for_each(|version| out::line(format_args!("applied {version}")))
}

async fn status(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let store = database::open(settings).await?;
    let state = store.schema_state().await?;
    store.close().await;
    let run_up = format!("run: {}", CommandLine::new("migrate up"));
    let (word, applied, known, hint) = match state {
        SchemaState::Missing => ("missing", None, None, run_up.as_str()),
        SchemaState::Behind { applied, needed } => ("behind", Some(applied), Some(needed), run_up.as_str()),
        SchemaState::Current { applied } => ("current", Some(applied), Some(applied), ""),
        SchemaState::Newer { applied, known } => {
            ("newer", Some(applied), Some(known), "use a newer outbox version")
        }
    };
    match format {
        Format::Json => out::json(&serde_json::json!({ "state": word, "applied": applied, "known": known })),
        Format::Table => {
            let version = |version: Option<i64>| version.map_or_else(|| "-".to_owned(), |v| v.to_string());
            let row = [word.to_owned(), version(applied), version(known), hint.to_owned()];
            out::table(["SCHEMA", "APPLIED", "LATEST KNOWN", "NEXT STEP"], &[row])
        }
    }
}

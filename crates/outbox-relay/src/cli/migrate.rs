//! `outbox migrate`: applies, inspects or prints the schema migrations.

use std::io::{self, IsTerminal};

use anyhow::anyhow;
use outbox_admin::command_line::CommandLine;
use outbox_store::{SchemaState, Store, StoreError};

use super::args::MigrateCommand;
use super::failure::Failure;
use super::out::{self, Format};
use super::relay_options::RelayOptions;
use super::{announce, database, signals};
use crate::config::ResolvedConfig;
use crate::config::console::ConsoleConfig;
use crate::stores::URLS;

/// Runs `outbox migrate`.
pub(super) async fn migrate(
    settings: &ResolvedConfig,
    console: &ConsoleConfig,
    command: MigrateCommand,
) -> Result<(), Failure> {
    match command {
        MigrateCommand::Up { check_config } => {
            if check_config {
                RelayOptions::load(settings, console).require_valid()?;
            }
            up(settings).await
        }
        MigrateCommand::Status { format } => status(settings, format).await,
        MigrateCommand::Sql { after, no_transaction } => {
            let sql = settings.store.database.migrations_sql(after, !no_transaction)?;
            let dialect = settings.store.engine;
            out::note(format_args!(
                "SQL dialect: {dialect}. To change it, pass --set store.url=URL, with {URLS}."
            ));
            out::line(format_args!("-- SQL dialect: {dialect}\n{}", sql.trim_end()))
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
    if matches!(outcome, Some(Ok(_))) {
        warn_about_unusable_endpoints(settings, &*store).await;
    }
    // If a signal interrupted the migration, `close` waits until the running SQL statement has been
    // cancelled.
    store.close().await;
    let applied =
        outcome.ok_or_else(|| anyhow!("the migration was interrupted: run `outbox migrate up` again"))??;
    match applied.as_slice() {
        [] => out::line("nothing to do"),
        [first, .., last] if io::stdout().is_terminal() => {
            out::line(format_args!("applied {} migrations ({first} to {last})", applied.len()))
        }
        [version] if io::stdout().is_terminal() => out::line(format_args!("applied migration {version}")),
        versions => versions.iter().try_for_each(|version| out::line(format_args!("applied {version}"))),
    }
}

/// Migrations leave out `outbox_endpoints` if it would need grants, which only the owner can choose.
async fn warn_about_unusable_endpoints(settings: &ResolvedConfig, store: &dyn Store) {
    if settings.sinks.values().any(|sink| sink.kind.tenant_header().is_some())
        && let Ok(routing) = store.routing()
        && let Err(StoreError::Unfit(problem)) = routing.endpoints(Vec::new()).await
    {
        out::warning(format_args!(
            "cannot deliver to customers' endpoints yet: {problem} See \"Roles and grants\" in docs/reference/routing.md."
        ));
    }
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

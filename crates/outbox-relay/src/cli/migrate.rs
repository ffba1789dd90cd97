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
use crate::config::console::ConsoleConfig;
use crate::config::{ConfigError, ResolvedConfig, ResolvedSource};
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
            up(settings).await?;
            match &settings.source {
                Some(source) => source_up(source).await,
                None => Ok(()),
            }
        }
        MigrateCommand::Status { format } => status(settings, format).await,
        MigrateCommand::Sql { source: true, .. } => {
            let missing = || {
                ConfigError::from(
                    "--source needs source.url: pass --set source.url=mysql://relay@db/shop".to_owned(),
                )
            };
            let source = settings.source.as_ref().ok_or_else(missing)?;
            let sql = source.open().map_err(|error| source.error(&error))?.migrations_sql();
            out::line(format_args!("-- SQL dialect: mysql\n{}", sql.trim_end()))
        }
        MigrateCommand::Sql { after, no_transaction, .. } => {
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
    let applied = outcome.ok_or_else(interrupted)??;
    match applied.as_slice() {
        [] => out::line("nothing to do"),
        [first, .., last] if io::stdout().is_terminal() => {
            out::line(format_args!("applied {} migrations ({first} to {last})", applied.len()))
        }
        [version] if io::stdout().is_terminal() => out::line(format_args!("applied migration {version}")),
        versions => versions.iter().try_for_each(|version| out::line(format_args!("applied {version}"))),
    }
}

async fn source_up(source: &ResolvedSource) -> Result<(), Failure> {
    let outcome =
        signals::shutdown()?.run_until_cancelled_owned(async { source.open()?.migrate().await }).await;
    let applied = outcome.ok_or_else(interrupted)?.map_err(|error| source.error(&error))?;
    if applied.is_empty() {
        return out::line("source: nothing to do");
    }
    applied.iter().try_for_each(|version| out::line(format_args!("source: applied {version}")))
}

fn interrupted() -> anyhow::Error {
    anyhow!("the migration was interrupted: run `outbox migrate up` again")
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
    let source_state = match &settings.source {
        Some(source) => {
            let state = async { source.open()?.schema_state().await };
            Some(state.await.map_err(|error| source.error(&error))?)
        }
        None => None,
    };
    let (store, source) = (SchemaStatus::of(&state), source_state.as_ref().map(SchemaStatus::of));
    match format {
        Format::Json => {
            let mut json = store.to_json();
            if let Some(source) = source {
                json["source"] = source.to_json();
            }
            out::json(&json)
        }
        Format::Table => {
            store.print("SCHEMA")?;
            source.map_or(Ok(()), |source| out::line("").and_then(|()| source.print("SOURCE SCHEMA")))
        }
    }
}

/// The state of one database's schema, as `outbox migrate status` prints it.
struct SchemaStatus {
    word: &'static str,
    applied: Option<i64>,
    known: Option<i64>,
    next_step: String,
}

impl SchemaStatus {
    fn of(state: &SchemaState) -> Self {
        let run_up = format!("run: {}", CommandLine::new("migrate up"));
        let (word, applied, known, next_step) = match *state {
            SchemaState::Missing => ("missing", None, None, run_up),
            SchemaState::Behind { applied, needed } => ("behind", Some(applied), Some(needed), run_up),
            SchemaState::Current { applied } => ("current", Some(applied), Some(applied), String::new()),
            SchemaState::Newer { applied, known } => {
                ("newer", Some(applied), Some(known), "use a newer outbox version".to_owned())
            }
        };
        Self { word, applied, known, next_step }
    }

    fn to_json(&self) -> serde_json::Value {
        serde_json::json!({ "state": self.word, "applied": self.applied, "known": self.known })
    }

    fn print(self, heading: &str) -> Result<(), Failure> {
        let version = |version: Option<i64>| version.map_or_else(|| "-".to_owned(), |v| v.to_string());
        let row = [self.word.to_owned(), version(self.applied), version(self.known), self.next_step];
        out::table([heading, "APPLIED", "LATEST KNOWN", "NEXT STEP"], &[row])
    }
}

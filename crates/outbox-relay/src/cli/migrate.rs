//! `outbox migrate`: applies, inspects or prints the schema migrations.

use std::io::{self, IsTerminal};

use outbox_store::{SchemaState, Store, StoreError};

use super::args::MigrateCommand;
use super::failure::Failure;
use super::out::{self, Format};
use super::relay_options::RelayOptions;
use super::schema_status::SchemaStatus;
use super::{announce, database, signals, source_migrate};
use crate::config::console::ConsoleConfig;
use crate::config::{ConfigError, ResolvedConfig};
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
                Some(source) => source_migrate::up(source).await,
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
            out::line(sql.trim_end())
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
    let applied = outcome.ok_or_else(database::migration_interrupted)??;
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
        && let Err(StoreError::Unfit(problem)) = store.routing().endpoints(Vec::new()).await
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
    let store = SchemaStatus::of(&state);
    let source = match &settings.source {
        Some(source) => Some(source_migrate::Status::read(source).await?),
        None => None,
    };
    match format {
        Format::Json => {
            let mut json = store.to_json();
            if let Some(source) = &source {
                json["source"] = source.to_json();
            }
            out::json(&json)?;
        }
        Format::Table => {
            store.print("SCHEMA")?;
            if let Some(source) = &source {
                out::line("")?;
                source.print()?;
            }
        }
    }
    source.map_or(Ok(()), |source| source.require_complete())
}

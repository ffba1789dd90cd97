//! `outbox migrate`: applies, inspects or prints the schema migrations.

use std::io::{self, IsTerminal};

use clap::Subcommand;
use outbox_store::{SchemaState, Store, StoreError};

use super::relay_options::RelayOptions;
use super::schema_status::SchemaStatus;
use super::source_migrate;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database, signals};
use crate::config::console::ConsoleConfig;
use crate::config::{ConfigError, ResolvedConfig};
use crate::stores::URLS;

#[derive(Debug, Subcommand)]
pub(crate) enum MigrateCommand {
    /// Apply pending migrations
    Up {
        /// First validate the sinks, certificates and tokens that `outbox run` needs. If one is invalid, change nothing
        /// and exit with code 78
        #[arg(long, env = "OUTBOX_CHECK_CONFIG", value_parser = clap::builder::FalseyValueParser::new())]
        check_config: bool,
    },
    /// Show whether the database schema is up to date
    Status {
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Print the migration SQL for your own migration tool, without connecting to the database
    #[command(
        after_help = "store.url selects the SQL dialect, and store.postgres.schema selects the PostgreSQL schema.\nPostgreSQL's script skips the migrations that the database has. SQLite's cannot, so an upgrade needs --after with the version that `outbox migrate status` shows.\n\nExamples:\n  outbox migrate sql --set store.url=postgres:///app > V7__outbox.sql\n  outbox migrate sql --set store.url=postgres:///app --after 8 > V12__outbox.sql"
    )]
    Sql {
        /// Print only the migrations after this version
        #[arg(long, value_name = "VERSION", default_value_t = 0, hide_default_value = true, value_parser = clap::value_parser!(i64).range(0..))]
        after: i64,

        /// Omit BEGIN and COMMIT, for tools that manage the transaction. On SQLite, you must then run `PRAGMA
        /// journal_mode = WAL` separately
        #[arg(long)]
        no_transaction: bool,

        /// Print the script for the source in source.url instead, with the grants
        #[arg(long, conflicts_with_all = ["after", "no_transaction"])]
        source: bool,
    },
}

/// Runs `outbox migrate`.
pub(crate) async fn migrate(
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
                    "--source needs source.url: pass --set source.url=postgres://relay@db/shop, or your own database's URL".to_owned(),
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
            "cannot deliver to customers' endpoints yet: {problem} See \"Roles and grants\" in docs/webhooks.md."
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

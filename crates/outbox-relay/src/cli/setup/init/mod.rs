//! `outbox init`: writes a first configuration file. It reads no configuration and opens no connection.

mod template;

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::anyhow;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use outbox_admin::command_line::{CommandLine, context};
use outbox_sinks::secret::{SecretUrl, redact_url};
use outbox_sources::{Settings, is_mysql_url, is_postgres_url, is_sqlite_url};
use percent_encoding::percent_decode_str;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out;
use crate::config::ConfigError;
use crate::stores::{StoreOptions, URLS, source_settings};
use crate::text;
use template::SinkTemplate;

const LOCAL_FILE: &str = "outbox.toml";
const SYSTEM_FILE: &str = "/etc/outbox/outbox.toml";

const SOURCE_ROW: &str = "outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', '1', '{}')";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Writes ./outbox.toml, or the file given by --config. An existing file is never overwritten.
If the URL contains a password, only you can read the file.

Examples:
  outbox init
  outbox init --database postgres://relay@db.example.com/shop --sink kafka
  outbox init --source mysql://relay@db.example.com/shop
  outbox init --source postgres://relay@db.example.com/shop --schema 'tenant_*'")]
pub(crate) struct InitArgs {
    /// URL of your application's PostgreSQL, MySQL or SQLite database. With --source, that of the store [default: sqlite://outbox.db]
    #[arg(long, value_name = "URL")]
    database: Option<String>,

    /// Read a plain table in your application's database at this URL, and keep the store elsewhere
    #[arg(long, value_name = "URL")]
    source: Option<String>,

    /// Schema of a PostgreSQL source, or a pattern such as 'tenant_*' [default: public]
    #[arg(long, value_name = "NAME", requires = "source")]
    schema: Option<String>,

    /// Type of the sink that receives the events
    #[arg(long, value_name = "TYPE", default_value = "file", value_parser = sink_parser())]
    sink: SinkTemplate,
}

fn sink_parser() -> impl TypedValueParser<Value = SinkTemplate> {
    PossibleValuesParser::new(SinkTemplate::available().map(|template| template.kind)).try_map(|kind| {
        SinkTemplate::available().find(|template| template.kind == kind).ok_or("unknown sink type")
    })
}

/// Runs `outbox init`.
pub(crate) fn init(args: &InitArgs, config: Option<&Path>, sets: &[String]) -> Result<(), Failure> {
    if !sets.is_empty() {
        let problem = "init does not support --set: use --database, --source and --sink, then edit the file";
        return Err(ConfigError::from(problem.to_owned()).into());
    }
    context::init(config.map(crate::text::expand_home), &[], |_| false);
    let (source_option, source_url, store_url) = match (args.source.as_deref(), args.database.as_deref()) {
        (None, Some(url)) if is_source(url) => ("--database", Some(url), None),
        (source_url, store_url) => ("--source", source_url, store_url),
    };
    let mut store = StoreOptions::default();
    store.url = store_url.map_or(store.url, SecretUrl::new);
    let schema = args.schema.as_deref();
    let of_source = source_url.map_or(Ok(Vec::new()), |url| {
        let settings = Settings {
            url,
            schema,
            store_url: store.url.expose(),
            store_schema: "public",
            ..source_settings()
        };
        outbox_sources::open(settings).map(|catalog| catalog.warnings()).map_err(|error| error.to_string())
    });
    let mut remarks = Vec::new();
    for (option, checked) in [("--database", check_url(&store)), (source_option, of_source)] {
        let about_option = |text| format!("{option}: {text}");
        remarks.extend(
            checked
                .map_err(|problem| ConfigError::from(about_option(problem)))?
                .into_iter()
                .map(about_option),
        );
    }
    let path = text::expand_home(config.unwrap_or(Path::new(LOCAL_FILE)));
    let is_private = [source_url, store_url].into_iter().flatten().any(has_password);
    create(&path, &args.sink.render(store.url.expose(), source_url, schema), is_private)?;

    for remark in remarks {
        out::warning(format_args!("{remark}"));
    }
    warn_about_environment(args);
    if config.is_none() && Path::new(SYSTEM_FILE).exists() {
        out::note(format_args!(
            "Commands that you run in this directory now use {LOCAL_FILE} instead of {SYSTEM_FILE}."
        ));
    }
    out::single_line(format_args!("Created {}", std::path::absolute(&path).unwrap_or(path).display()))?;
    if is_private {
        out::message(
            "The file contains a password, so only you can read it. If the relay runs as another user, give that user access.",
        )?;
    }
    print_next_steps(args.sink, source_url, schema.is_some())
}

/// MySQL and a pattern cannot be the store.
fn is_source(url: &str) -> bool {
    let is_pattern = || {
        outbox_sources::open(Settings { url, ..source_settings() }).is_ok_and(|catalog| catalog.is_pattern())
    };
    is_mysql_url(url) || is_sqlite_url(url) && url.contains('*') || is_pattern()
}

/// Validates the URL as loading the configuration would, and returns the warnings about it.
fn check_url(store: &StoreOptions) -> Result<Vec<String>, String> {
    if is_source(store.url.expose()) {
        return Err(format!("MySQL or a pattern cannot be the store: with --source, use {URLS}"));
    }
    let (_, database) = store
        .engine()
        .map_err(|_| format!("the URL has an unknown scheme: use {URLS}, or mysql://USER@HOST/DATABASE"))?;
    database
        .normalize_url(store.url.expose())
        .and_then(|url| database.check(&url))
        .map_err(|error| error.to_string())
}

fn has_password(url: &str) -> bool {
    // The name of a query parameter can be percent-encoded too.
    [url, &percent_decode_str(url).decode_utf8_lossy()].iter().any(|url| redact_url(url) != *url)
}

/// Writes a new file. Fails if anything exists at `path`, including a dangling symbolic link.
fn create(path: &Path, text: &str, is_private: bool) -> anyhow::Result<()> {
    let shown = path.display();
    let opened = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(if is_private { 0o600 } else { 0o644 })
        .open(path);
    let mut file = opened.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            anyhow!("{shown} already exists and was not changed: edit it, or choose another file with --config")
        }
        _ => anyhow!(
            "cannot create {shown}: {error}; check that its directory exists and is writable, or choose another file with --config"
        ),
    })?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|error| {
        // An incomplete file would make the next attempt fail.
        let _ = fs::remove_file(path);
        anyhow!("cannot write {shown}: {error}")
    })
}

/// Warns if the environment names a database that may differ from the one in the new file.
fn warn_about_environment(args: &InitArgs) {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if let Some(name) = ["OUTBOX_STORE__URL", "OUTBOX_STORE__URL_FILE"].into_iter().find(is_set) {
        out::warning(format_args!("{name} is set, and overrides the database URL in the new file"));
    } else if args.database.is_none()
        && args.source.is_none()
        && let Some(name) = ["DATABASE_URL", "OUTBOX_STORE_URL"].into_iter().find(is_set)
    {
        out::warning(format_args!(
            "{name} is set, but the new file uses a SQLite database. To use {name}, delete the file and run this \
             command again with --database \"${name}\""
        ));
    }
}

fn print_next_steps(sink: SinkTemplate, source_url: Option<&str>, has_schema: bool) -> Result<(), Failure> {
    out::line("")?;
    if sink.has_address() {
        out::message("Set your sink's address or region under [sinks.events] in that file.")?;
    }
    if let Some(destination) = sink.destination {
        out::message(format_args!(
            "Set the destination under [queues.default], or create the {destination} {}.",
            sink.example_destination()
        ))?;
    }
    out::message("Next, create the tables and deliver a test event:")?;
    let (migrate, run) =
        (CommandLine::new("migrate up").to_string(), CommandLine::new("run --once").to_string());
    let enqueue = CommandLine::new("enqueue")
        .option("aggregate-type", "Order")
        .option("aggregate-id", 1)
        .option("payload", r#"{"total": 42}"#);
    let check = CommandLine::new("check").to_string();
    // `check` reports a source that has not been read, and `enqueue` would bypass it.
    let commands = match source_url {
        Some(url) => {
            let client = match url {
                _ if is_postgres_url(url) => "psql DATABASE -c",
                _ if is_mysql_url(url) => "mysql DATABASE -e",
                _ => "sqlite3 FILE",
            };
            let qualifier = if has_schema { "SCHEMA." } else { "" };
            [migrate, format!("{client} \"INSERT INTO {qualifier}{SOURCE_ROW}\""), run, check]
        }
        None => [migrate, check, enqueue.to_string(), run],
    };
    for command in commands {
        out::single_line(format_args!("  {command}"))?;
    }
    if sink.kind == "file" {
        out::line("  tail events.jsonl")?;
    }
    Ok(())
}

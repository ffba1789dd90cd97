//! The `outbox` command line: parses the arguments, runs a command and reports errors.

mod args;
mod help;
mod inspect;
#[cfg(test)]
mod reference;
mod repair;
mod run;
mod setup;
mod shared;
mod shell;

use std::process::ExitCode;
use std::time::Duration;

use outbox_admin::command_line::context;
use outbox_runtime::jobs::dispatch::RETRY_LOG_TARGET;
use outbox_store::Change;
use tracing_subscriber::filter::LevelFilter;

use crate::config::load::LoadedConfig;
use crate::config::{CLIENT_VARIABLE, ConfigError, ResolvedConfig, sink_types};
use crate::logging::{self, BackgroundLog, LogFormat};
use args::{Cli, Command};
use inspect::{backlog, endpoint_list, events, failed, jobs, relays, schedules, status, why};
use repair::{actions, advance_seq, change, forget, limit, queues, replay, sweep};
use run::{console, engine, enqueue, relay, work};
use setup::{adopt, check, config_show, dev, init, migrate};
use shared::failure::{EXIT_CONFIG, EXIT_RUNTIME, EXIT_USAGE, Failure, UsageError, one_line};
use shared::out::{self, Format};

/// How long an exit waits for abandoned blocking tasks. One that a sink has started may never end.
const BLOCKING_TASK_TIMEOUT: Duration = Duration::from_secs(2);

/// Parses the command line, runs the command and returns its exit code.
pub(crate) fn main() -> ExitCode {
    outbox_sinks::install_crypto_provider();
    let mut cli = Cli::from_environment();
    let is_engine = matches!(cli.command, Command::Engine);
    if is_engine {
        cli.log = LogFormat::Json;
    }
    // The engine's client logs its failed jobs itself, with their stack traces.
    logging::init(cli.log, level(&cli.command), is_engine.then_some(RETRY_LOG_TARGET));
    // This is dropped last, so that it also flushes the final error.
    let _background_log = match is_long_running(&cli.command).then(BackgroundLog::start).transpose() {
        Ok(log) => log,
        Err(error) => return report(cli.log, &Failure::Runtime(error.into())),
    };
    out::init(cli.log);
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report(cli.log, &Failure::Runtime(error.into())),
    };
    let (log, format) = (cli.log, cli.command.format());
    let result = runtime.block_on(execute(cli));
    runtime.shutdown_timeout(BLOCKING_TASK_TIMEOUT);
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if let (Format::Json, Some(error)) = (format, failure.to_json()) {
                // If the write fails, the exit code still reports the failure.
                let _ = out::json(&serde_json::json!({ "error": error }));
            }
            report(log, &failure)
        }
    }
}

/// Returns whether the command must keep working while its log is not read. The other commands write directly, which
/// keeps their notes, prompts and results in order.
fn is_long_running(command: &Command) -> bool {
    matches!(
        command,
        Command::Run(_) | Command::Work(_) | Command::Engine | Command::Console(_) | Command::Dev(_)
    )
}

/// Returns the default log level. Only `run` and `work` log at INFO. The other commands print their results
/// directly and log only warnings and errors.
fn level(command: &Command) -> LevelFilter {
    match command {
        Command::Run(_) | Command::Work(_) => LevelFilter::INFO,
        _ => LevelFilter::WARN,
    }
}

fn report(log: LogFormat, failure: &Failure) -> ExitCode {
    let (lines, code) = match failure {
        Failure::Config(error) => (error.problems.clone(), EXIT_CONFIG),
        Failure::Runtime(error) if error.is::<UsageError>() => (vec![one_line(error)], EXIT_USAGE),
        Failure::Runtime(error) => (vec![one_line(error)], EXIT_RUNTIME),
        Failure::Reported { exit_code } => (Vec::new(), *exit_code),
        Failure::BrokenPipe => return ExitCode::SUCCESS,
    };
    for line in lines {
        match log {
            LogFormat::Human => out::error(line),
            LogFormat::Json => tracing::error!("{line}"),
        }
    }
    ExitCode::from(code)
}

async fn execute(cli: Cli) -> Result<(), Failure> {
    // `dev` ignores the configuration, so that the demo cannot touch a real database named in outbox.toml.
    if let Command::Dev(args) = cli.command {
        return dev::dev(args).await;
    }
    match cli.command {
        Command::Completions { shell } => return shell::completions(shell),
        Command::Man => return shell::man(),
        Command::Commands => return shell::list_commands(),
        Command::Engine => return engine::engine().await,
        Command::Init(args) => return init::init(&args, cli.config.as_deref(), &cli.set),
        _ => {}
    }
    let mut loaded = load(&cli)?;
    context::init(cli.config.as_deref().map(crate::text::expand_home), &cli.set, |path| {
        sink_types::may_be_secret(&loaded.config.sinks, path)
    });
    if let Command::Config(config_show::ConfigCommand::Show { format }) = cli.command {
        return config_show::show(&loaded, format);
    }
    let settings = validate(&mut loaded, cli.log)?;
    match cli.command {
        Command::Run(args) => {
            context::reject_masked(&cli.set).map_err(crate::config::ConfigError::from)?;
            let console = loaded.config.console.settings().map_err(ConfigError::from)?;
            relay::run(settings, console, args.once, None).await
        }
        Command::Work(args) => work::work(&settings, args).await,
        Command::Console(ref args) => console::console(&settings, &loaded, args, || load(&cli)).await,
        Command::Migrate(command) => migrate::migrate(&settings, &loaded.config.console, command).await,
        Command::Enqueue(args) => enqueue::enqueue(&settings, args).await,
        Command::Check { format } => check::check(&settings, &loaded.config.console, format).await,
        Command::Status { queue, format, watch } => {
            status::status(&settings, queue.get(), format, watch).await
        }
        Command::Why { what, queue, format } => why::why(&settings, what, queue, format).await,
        Command::Backlog(args) => backlog::backlog(&settings, &args).await,
        Command::Relays { format } => relays::relays(&settings, format).await,
        Command::Workers { format } => jobs::workers(&settings, format).await,
        Command::Jobs { queue, format } => jobs::jobs(&settings, queue.get(), format).await,
        Command::Schedules(args) => schedules::schedules(&settings, &args).await,
        Command::Endpoints(args) => endpoint_list::list(&settings, &args).await,
        Command::List(args) => events::list(&settings, args).await,
        Command::Show(args) => events::show(&settings, args).await,
        Command::Replay(args) => replay::replay(&settings, &args).await,
        Command::Retry(args) => change::retry(&settings, &args).await,
        Command::RetryNow(args) => change::change_unfinished(&settings, Change::RetryNow, &args).await,
        Command::Release(args) => change::change(&settings, Change::Release, &args, None).await,
        Command::Cancel(args) => {
            let kind = if args.running { Change::CancelRunning } else { Change::Cancel };
            change::change_unfinished(&settings, kind, &args.unfinished).await
        }
        Command::Move(args) => change::move_events(&settings, &args).await,
        Command::Actions(args) => match args.command {
            Some(command) => actions::change(&settings, command, args.format).await,
            None => actions::list(&settings, args.limit, args.format).await,
        },
        Command::Forget(args) => forget::forget(&settings, &args).await,
        Command::Adopt(args) => adopt::adopt(&settings, &args).await,
        Command::AdvanceSeq(args) => advance_seq::advance_seq(&settings, &args).await,
        Command::Sweep { format } => sweep::sweep(&settings, format).await,
        Command::Failed(command) => failed::failed(&settings, command).await,
        Command::Limit(args) => limit::limit(&settings, &args).await,
        Command::Pause(args) => queues::set_paused(&settings, &args, true).await,
        Command::Resume(args) => queues::set_paused(&settings, &args, false).await,
        Command::Dev(_)
        | Command::Init(_)
        | Command::Config(_)
        | Command::Completions { .. }
        | Command::Man
        | Command::Commands
        | Command::Engine => Ok(()),
    }
}

fn load(cli: &Cli) -> Result<LoadedConfig, ConfigError> {
    let read = |variables: Vec<_>| match cli.command {
        Command::Work(_) => {
            LoadedConfig::load_without_sinks(cli.config.as_deref(), variables.into_iter(), &cli.set)
        }
        _ => LoadedConfig::load(cli.config.as_deref(), variables.into_iter(), &cli.set),
    };
    let loaded = read(environment().collect());
    if std::env::var_os(CLIENT_VARIABLE).is_none()
        || matches!(cli.command, Command::Run(_) | Command::Check { .. })
    {
        return loaded;
    }
    // An operator needs the other commands even on a host that lacks the secrets of the worker's sinks.
    loaded.and_then(|loaded| loaded.clone().resolve().map(|_| loaded)).or_else(|error| {
        let mut loaded = read(environment().filter(|(name, _)| name != CLIENT_VARIABLE).collect())?;
        loaded
            .warnings
            .push(format!("using only `store` of the worker's options: {}", error.problems.join("; ")));
        Ok(loaded)
    })
}

/// Returns the environment variables, skipping any that are not valid UTF-8.
fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
}

fn validate(loaded: &mut LoadedConfig, log: LogFormat) -> Result<ResolvedConfig, ConfigError> {
    let settings = loaded.resolve()?;
    for warning in &loaded.warnings {
        match log {
            LogFormat::Human => out::warning(warning),
            LogFormat::Json => tracing::warn!("{warning}"),
        }
    }
    Ok(settings)
}

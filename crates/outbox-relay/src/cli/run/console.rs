//! `outbox console`: serves the web console without running a relay.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use outbox_console::{Console, ConsoleSettings};
use outbox_store::Store;
use tokio::net::TcpListener;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::{database, out, signals};
use crate::config::console::DEFAULT_LISTEN;
use crate::config::load::LoadedConfig;
use crate::config::{ConfigError, ResolvedConfig};
use crate::http;

/// The time between two checks of the configuration file for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct ConsoleArgs {
    /// Address to listen on [default: console.listen, or 127.0.0.1:9465]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) listen: Option<String>,

    /// Enable the buttons that change events (same as console.actions = true)
    #[arg(long)]
    pub(crate) actions: bool,
}

/// Runs `outbox console`. `load` reads the configuration again.
pub(crate) async fn console(
    settings: &ResolvedConfig,
    loaded: &LoadedConfig,
    args: &ConsoleArgs,
    load: impl Fn() -> Result<LoadedConfig, ConfigError>,
) -> Result<(), Failure> {
    let (config, contents) = (&loaded.config.console, file_contents(loaded));
    let configured = Some(config.listen.as_str()).filter(|listen| *listen != "off");
    let listen = args.listen.as_deref().or(configured).unwrap_or(DEFAULT_LISTEN);
    let mut wanted = config.settings_at(listen).map_err(ConfigError::from)?;
    wanted.actions |= args.actions;
    let path = wanted.token.login_path().unwrap_or_default();
    let store = database::migrated(settings).await?;
    let (listener, console) = listen_at(settings, wanted, store).await?;
    let shutdown = signals::shutdown()?;
    let address = listener.local_addr().map_err(anyhow::Error::from)?;
    out::line(format_args!("http://{address}{path}"))?;
    tokio::select! {
        () = outbox_console::serve(listener, Arc::clone(&console), shutdown) => {}
        () = follow_file(&console, loaded, contents, load) => {}
    }
    Ok(())
}

/// Applies each edit of the queues and schedules, so that the console diagnoses the same configuration as
/// `outbox why`. It runs until it is dropped.
async fn follow_file(
    console: &Console,
    initial: &LoadedConfig,
    mut contents: Option<Vec<u8>>,
    load: impl Fn() -> Result<LoadedConfig, ConfigError>,
) {
    let store = |loaded: &LoadedConfig| serde_json::to_value(&loaded.config.store).ok();
    let reload = || -> Result<ResolvedConfig, ConfigError> {
        let mut edited = load()?;
        let settings = edited.resolve()?;
        // The file may now describe the queues of another database.
        if store(&edited) != store(initial) {
            return Err("[store] has changed: restart the console".to_owned().into());
        }
        Ok(settings)
    };
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let latest = file_contents(initial);
        if latest.is_none() || latest == contents {
            continue;
        }
        contents = latest;
        match reload() {
            Ok(settings) => console.reconfigure(settings.configured()).await,
            Err(error) => {
                let error = error.problems.join("; ");
                tracing::warn!(error, "cannot reload the configuration; keeping the previous one");
            }
        }
    }
}

/// Returns `None` unless the configuration is in a regular file, because a pipe can be read only once.
fn file_contents(loaded: &LoadedConfig) -> Option<Vec<u8>> {
    std::fs::read(loaded.file.as_ref().filter(|file| file.is_file())?).ok()
}

/// Checks the token file, binds the console's address and creates its shared state.
pub(crate) async fn listen_at(
    settings: &ResolvedConfig,
    console: ConsoleSettings,
    store: Arc<dyn Store>,
) -> Result<(TcpListener, Arc<Console>), Failure> {
    console.token.read().map_err(ConfigError::from)?;
    let listener = http::bind_as("console.listen", &console.listen).await?;
    Ok((listener, Console::new(store, console, settings.configured())))
}

//! `outbox console`: serves the web console without running a relay.

use std::sync::Arc;

use outbox_console::{Console, ConsoleSettings};
use outbox_store::Store;
use tokio::net::TcpListener;

use super::args::ConsoleArgs;
use super::failure::Failure;
use super::{change, database, out, signals};
use crate::config::console::{ConsoleConfig, DEFAULT_LISTEN};
use crate::config::{ConfigError, ResolvedConfig};
use crate::http;

/// Runs `outbox console`.
pub(super) async fn console(
    settings: &ResolvedConfig,
    config: &ConsoleConfig,
    args: ConsoleArgs,
) -> Result<(), Failure> {
    let configured = Some(config.listen.as_str()).filter(|listen| *listen != "off");
    let listen = args.listen.as_deref().or(configured).unwrap_or(DEFAULT_LISTEN);
    let mut wanted = config.settings_at(listen).map_err(ConfigError::from)?;
    wanted.actions |= args.actions;
    let store = database::migrated(settings).await?;
    let (listener, console) = listen_at(settings, wanted, store).await?;
    let shutdown = signals::shutdown()?;
    let address = listener.local_addr().map_err(anyhow::Error::from)?;
    out::line(format_args!("http://{address}"))?;
    outbox_console::serve(listener, console, shutdown).await;
    Ok(())
}

/// Checks the token file, binds the console's address and creates its shared state.
pub(super) async fn listen_at(
    settings: &ResolvedConfig,
    console: ConsoleSettings,
    store: Arc<dyn Store>,
) -> Result<(TcpListener, Arc<Console>), Failure> {
    if let Some(file) = &console.token_file {
        outbox_console::read_token(file).map_err(ConfigError::from)?;
    }
    let listener = http::bind_as("console.listen", &console.listen).await?;
    Ok((listener, Console::new(store, console, settings.configured(), change::sink_queues(settings))))
}

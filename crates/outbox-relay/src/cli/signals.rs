//! Handles SIGTERM, SIGINT and SIGHUP. The first signal starts a graceful shutdown, and a second forces an
//! exit.

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::failure::{EXIT_RUNTIME, Failure};

/// Returns a token that is cancelled on the first shutdown signal. On a second signal, the process exits
/// immediately. Any in-flight events are then recovered when their lease expires.
pub(super) fn shutdown() -> Result<CancellationToken, Failure> {
    shutdown_with(async {})
}

/// Like [`shutdown`], but runs `cleanup` before the exit that a second signal forces.
pub(super) fn shutdown_with(
    cleanup: impl Future<Output = ()> + Send + 'static,
) -> Result<CancellationToken, Failure> {
    let token = CancellationToken::new();
    let terminate = signal(SignalKind::terminate()).map_err(anyhow::Error::from)?;
    let interrupt = signal(SignalKind::interrupt()).map_err(anyhow::Error::from)?;
    // Under `nohup`, SIGHUP must stay ignored so that the process outlives its terminal.
    let hangup = match is_hangup_ignored() {
        true => None,
        false => Some(signal(SignalKind::hangup()).map_err(anyhow::Error::from)?),
    };
    tokio::spawn(listen(Signals { terminate, interrupt, hangup }, token.clone(), cleanup));
    Ok(token)
}

/// Makes the process ignore the shutdown signals. Its children still get the default handlers.
pub(super) fn ignore() -> anyhow::Result<()> {
    // A handler stays installed after its stream is dropped.
    let kinds = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()];
    Ok(kinds.into_iter().try_for_each(|kind| signal(kind).map(drop))?)
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

/// Returns whether the process ignores SIGHUP. This reads `/proc`, so it is always false outside Linux.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    mask & 1 == 1
}

async fn listen(mut signals: Signals, token: CancellationToken, cleanup: impl Future<Output = ()>) {
    let name = signals.next().await;
    token.cancel();
    tracing::info!(signal = name, "shutting down; send a second signal to exit immediately");
    let name = signals.next().await;
    tracing::warn!(signal = name, "forced exit; in-flight events will be recovered when their lease expires");
    cleanup.await;
    std::process::exit(EXIT_RUNTIME.into());
}

impl Signals {
    async fn next(&mut self) -> &'static str {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            _ = hangup => "SIGHUP",
        }
    }
}

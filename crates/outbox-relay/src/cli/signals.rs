//! SIGTERM, SIGINT and SIGHUP: the first asks to stop, the second does not ask.

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::failure::{EXIT_RUNTIME, Failure};

/// A token that the first signal cancels. The second ends the process at once; what was in flight is then left to
/// its lease.
pub(super) fn shutdown() -> Result<CancellationToken, Failure> {
    let token = CancellationToken::new();
    let terminate = signal(SignalKind::terminate()).map_err(anyhow::Error::from)?;
    let interrupt = signal(SignalKind::interrupt()).map_err(anyhow::Error::from)?;
    // Who started it with `nohup` wants it to go on without a terminal.
    let hangup = match is_hangup_ignored() {
        true => None,
        false => Some(signal(SignalKind::hangup()).map_err(anyhow::Error::from)?),
    };
    tokio::spawn(listen(Signals { terminate, interrupt, hangup }, token.clone()));
    Ok(token)
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

/// Only Linux tells; elsewhere it is not ignored.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    mask & 1 == 1
}

async fn listen(mut signals: Signals, token: CancellationToken) {
    let name = signals.next().await;
    tracing::info!(signal = name, "shutting down; send a second signal to exit immediately");
    token.cancel();
    let name = signals.next().await;
    tracing::warn!(signal = name, "forced exit; in-flight events will be recovered when their lease expires");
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

//! Handles SIGTERM, SIGINT and SIGHUP. The first signal starts a graceful shutdown, and a second forces an
//! exit.

use std::time::Duration;

use outbox_runtime::process::output::Output;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::failure::{EXIT_RUNTIME, Failure};

/// How long an exit that a second signal forces waits for the reader of the output.
pub(crate) const FORCED_FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// Returns a token that is cancelled on the first shutdown signal. On a second signal, the process exits
/// immediately. Any in-flight events are then recovered when their lease expires.
pub(crate) fn shutdown() -> Result<CancellationToken, Failure> {
    shutdown_with(async {})
}

/// Like [`shutdown`], but runs `cleanup` before the exit that a second signal forces.
pub(crate) fn shutdown_with(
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

/// Makes the process ignore the shutdown signals, and SIGUSR2, which nodemon sends to a whole process tree. Its
/// children still get the default handlers.
pub(crate) fn ignore() -> anyhow::Result<()> {
    // A handler stays installed after its stream is dropped.
    let numbers = [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGUSR2];
    Ok(numbers.into_iter().try_for_each(|number| signal(SignalKind::from_raw(number)).map(drop))?)
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

#[allow(unsafe_code)]
fn is_hangup_ignored() -> bool {
    // SAFETY: All zeros are a valid `sigaction`. Without a new action, the call only writes to `current`.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut current) == 0
            && current.sa_sigaction == libc::SIG_IGN
    }
}

async fn listen(mut signals: Signals, token: CancellationToken, cleanup: impl Future<Output = ()>) {
    let name = signals.next().await;
    token.cancel();
    tracing::info!(signal = name, "shutting down; send a second signal to exit immediately");
    let name = signals.next().await;
    tracing::warn!(signal = name, "forced exit; in-flight events will be recovered when their lease expires");
    cleanup.await;
    if let Some(log) = Output::stderr() {
        log.flush_blocking(FORCED_FLUSH_TIMEOUT);
    }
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

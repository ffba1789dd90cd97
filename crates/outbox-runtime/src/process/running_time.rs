//! A timeout that does not count the time in which this process is suspended.

use std::time::Duration;

use tokio::time::sleep;

/// A suspension of any length uses up at most this much of a timeout.
const STEP_INTERVAL: Duration = Duration::from_millis(100);

/// Awaits `future` until this process has been running for `limit`. Returns `None` if it has not finished by then.
///
/// Use this where a timeout is taken as a sign of a fault elsewhere. An ordinary timeout also expires while the
/// process is frozen or waits for the CPU.
pub async fn timeout_while_running<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    let expired = async {
        for _ in 0..limit.as_millis().div_ceil(STEP_INTERVAL.as_millis()) {
            sleep(STEP_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        output = future => Some(output),
        () = expired => None,
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, advance};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(4);

    #[tokio::test(start_paused = true)]
    async fn it_expires_after_the_limit() {
        let started = Instant::now();
        assert_eq!(timeout_while_running(LIMIT, sleep(LIMIT * 2)).await, None);
        assert_eq!(started.elapsed(), LIMIT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspension_does_not_count() {
        let suspended = async {
            advance(LIMIT * 10).await;
            sleep(LIMIT / 2).await;
        };
        assert_eq!(timeout_while_running(LIMIT, suspended).await, Some(()));
    }
}

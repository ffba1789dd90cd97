//! Tests that the cost of reading the policies does not grow with the square of the number of job queues.

use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::jobs::dispatch::Dispatcher;
use outbox_runtime::jobs::policy::Declaration;
use outbox_sweeper::SweeperSettings;
use outbox_tests::HANG_TIMEOUT;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::observed_store::{HOUR, ObservedStore, Observer};
use crate::engines::on_each_engine;

const INTERVAL: Duration = Duration::from_millis(10);

#[tokio::test]
async fn the_policies_are_read_once_at_the_start_and_once_per_poll() {
    let queues =
        [("a", Declaration::Listed), ("b", Declaration::Bare), ("c", Declaration::Policy(Box::default()))]
            .map(|(name, declaration)| (name.to_owned(), declaration));
    on_each_engine(async |h| {
        for start in ["first start", "restart"] {
            let observer = Arc::<Observer>::default();
            let store = Arc::new(ObservedStore { inner: h.store().await, observer: Arc::clone(&observer) });
            let (_dispatcher, tasks) = Dispatcher::start(store, "process", &queues).await.unwrap();
            assert_eq!(observer.activity().policy_reads, 1, "{start}");

            let (settings, stop) =
                (SweeperSettings { interval: INTERVAL, checkpoint: None }, CancellationToken::new());
            let two_polls = async {
                while observer.activity().sql_ack_searches.len() < 6 {
                    sleep(INTERVAL).await;
                }
                stop.cancel();
            };
            let run = async { tokio::join!(tasks.run(settings, HOUR, stop.clone()), two_polls) };
            timeout(HANG_TIMEOUT, run).await.unwrap();
            assert_eq!(observer.activity().sql_ack_searches[..6], [2, 2, 2, 3, 3, 3], "{start}");
        }
    })
    .await;
}

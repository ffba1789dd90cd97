//! Runs embedded relays on one queue with a scripted sink. An event's key is the first letter of its label.

use std::sync::Arc;
use std::time::Duration;

use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_relay::{Relay, RelayBuilder};
use outbox_sinks::scripted::{Config, Controller, Reply};
use outbox_store::{Ordering, QueuePolicy};
use outbox_sweeper::SweeperSettings;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::contract::{NewRow, insert, row};
use outbox_tests::harness::SqlHarness;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::observed_store::{HOUR, ObservedStore, Observer, Phase};
use crate::engines::{on_each_engine, on_each_postgres};

/// The length of delays and backoffs. A relay leaves those of a second or more to its poll.
pub(super) const DELAY: Duration = Duration::from_millis(200);

/// A relay counts as asleep if it waits and has not claimed for this long. That only makes it likely that a
/// test needs a wake-up. The test also passes if the relay was about to claim.
pub(super) const QUIET_TIME: Duration = Duration::from_millis(60);

/// The number of isolated events or jobs in a row that must cost one claim each.
pub(super) const SERIES_LENGTH: usize = 5;

pub(super) const ORDERINGS: [Ordering; 2] = [Ordering::Key, Ordering::None];

const DISABLE_IDLE_POLL: &str = "DO $$ BEGIN EXECUTE format(
    'CREATE OR REPLACE FUNCTION outbox_idle_queues_v1(%s) RETURNS SETOF bigint LANGUAGE sql AS %L',
    pg_get_function_arguments('outbox_idle_queues_v1'::regproc), 'SELECT 0::bigint WHERE false'); END $$";

const IGNORE_HEARTBEATS: &str =
    "CREATE TRIGGER ignore_heartbeats BEFORE INSERT ON outbox_relays BEGIN SELECT RAISE(IGNORE); END";

/// Removes what would hide a lost wake-up: PostgreSQL's idle poll, and the commits of heartbeats, which SQLite's watcher notices.
pub(super) async fn disable_other_wake_ups(h: &dyn SqlHarness) {
    h.sql(if h.concurrent_writers() { DISABLE_IDLE_POLL } else { IGNORE_HEARTBEATS }).await;
}

/// Runs `test` on an ordered and an unordered queue of each engine.
pub(super) async fn on_each_queue(test: impl AsyncFn(&mut Fixture<'_>)) {
    for ordering in ORDERINGS {
        on_each_engine(async |h| run(h, ordering, &test).await).await;
    }
}

/// Like [`on_each_queue`], but without SQLite.
pub(super) async fn on_each_postgres_queue(test: impl AsyncFn(&mut Fixture<'_>)) {
    for ordering in ORDERINGS {
        on_each_postgres(async |h| run(h, ordering, &test).await).await;
    }
}

async fn run(h: &dyn SqlHarness, ordering: Ordering, test: &impl AsyncFn(&mut Fixture<'_>)) {
    disable_other_wake_ups(h).await;
    let mut fixture = Fixture {
        h,
        policy: QueuePolicy { ordering, lease: HOUR * 3, ..QueuePolicy::named("default") },
        claim_interval: None,
        sink: Controller::bind(|_| Reply::Ack).await.expect("bind"),
        relays: Vec::new(),
    };
    test(&mut fixture).await;
    while !fixture.relays.is_empty() {
        fixture.stop_first_relay().await;
    }
    let mut delivered = fixture.sink.delivered();
    delivered.sort_by(|a, b| a.aggregate_id.cmp(&b.aggregate_id));
    let is_in_order = delivered.is_sorted_by(|a, b| a.aggregate_id != b.aggregate_id || a.seq < b.seq);
    assert!(is_in_order || ordering == Ordering::None, "{delivered:?}");
}

pub(super) fn event(label: &str) -> NewRow {
    row(&label[..1], label)
}

pub(super) struct Fixture<'a> {
    pub(super) h: &'a dyn SqlHarness,
    pub(super) policy: QueuePolicy,
    pub(super) claim_interval: Option<Duration>,
    pub(super) sink: Controller,
    relays: Vec<RunningRelay>,
}

struct RunningRelay {
    observer: Arc<Observer>,
    shutdown: CancellationToken,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Fixture<'_> {
    pub(super) async fn builder(&self, observer: Arc<Observer>) -> RelayBuilder {
        let store = ObservedStore { inner: self.h.store().await, observer };
        let sink = Config { address: self.sink.address(), relay: None, pipelined: false };
        let builder = Relay::builder("relay", Arc::new(store))
            .sink("out", sink.build("out").expect("sink"), Envelope::Raw)
            .queue(QueueSettings {
                policy: Arc::new(self.policy.clone()),
                sink: "out".to_owned(),
                destination: None,
                publish_timeout: HOUR,
                retry: Backoff { initial: DELAY, factor: 1.0, ..Backoff::default() },
            })
            .sweeper(SweeperSettings { interval: HOUR, checkpoint: None })
            .shutdown_grace(HOUR);
        match self.claim_interval {
            Some(interval) => builder.claim_interval("default", interval),
            None => builder,
        }
    }

    pub(super) async fn start_relay(&mut self) -> Arc<Observer> {
        let (observer, shutdown) = (Arc::<Observer>::default(), CancellationToken::new());
        let relay = self.builder(Arc::clone(&observer)).await.build().expect("build");
        let task = tokio::spawn(relay.run(shutdown.clone()));
        self.relays.push(RunningRelay { observer: Arc::clone(&observer), shutdown, task });
        observer
    }

    /// Starts a relay, and waits until it has nothing to do.
    pub(super) async fn start_idle_relay(&mut self) -> Arc<Observer> {
        let observer = self.start_relay().await;
        self.until_asleep().await;
        observer
    }

    pub(super) async fn stop_first_relay(&mut self) {
        let RunningRelay { shutdown, task, .. } = self.relays.remove(0);
        shutdown.cancel();
        timeout(HANG_TIMEOUT, task).await.expect("the relay does not stop").expect("join").expect("run");
    }

    /// Commits events in one transaction, and returns their `seq` values. Spaces separate the labels.
    pub(super) async fn insert(&self, labels: &str) -> Vec<i64> {
        insert(self.h, &Vec::from_iter(labels.split_whitespace().map(event))).await
    }

    /// Makes the sink give `reply` to the first attempt of one event.
    pub(super) fn reply_once(&self, label: &'static str, reply: Reply) {
        let mut reply = Some(reply);
        self.sink.set_script(move |delivery| {
            reply.take_if(|_| delivery.event_type.as_deref() == Some(label)).unwrap_or(Reply::Ack)
        });
    }

    /// Commits an event, and keeps it in flight until [`Self::answer_held`].
    pub(super) async fn hold(&self, label: &'static str) {
        self.reply_once(label, Reply::Hold);
        self.insert(label).await;
        self.until("the event is in flight", async || self.sink.held() == 1).await;
        self.until_asleep().await;
    }

    pub(super) fn answer_held(&self, reply: &Reply) {
        assert_eq!(self.sink.answer_held(|_| Some(reply.clone())), 1);
    }

    /// Returns the number of claims by all running relays.
    pub(super) fn claims(&self) -> usize {
        self.relays.iter().map(|relay| relay.observer.activity().claims).sum()
    }

    pub(super) async fn until_asleep(&self) {
        let is_resting = |relay: &RunningRelay| relay.observer.activity().phase != Phase::Working;
        self.until("the relays are asleep", async || {
            let before = self.claims();
            sleep(QUIET_TIME).await;
            self.claims() == before && self.relays.iter().all(is_resting)
        })
        .await;
    }

    pub(super) async fn until_published(&self, labels: &str) {
        self.until(&format!("{labels} are published"), async || {
            let rows = self.h.rows().await;
            let is_published =
                |label: &str| rows.iter().any(|row| row.label == label && row.status == "PUBLISHED");
            labels.split_whitespace().all(is_published)
        })
        .await;
    }

    pub(super) async fn until(&self, what: &str, mut condition: impl AsyncFnMut() -> bool) {
        let deadline = Instant::now() + HANG_TIMEOUT;
        while !condition().await {
            assert!(Instant::now() < deadline, "timed out waiting until {what}: {}", self.describe());
            sleep(Duration::from_millis(10)).await;
        }
    }

    pub(super) fn describe(&self) -> String {
        let engine = if self.h.concurrent_writers() { "PostgreSQL" } else { "SQLite" };
        let relays: Vec<_> = self.relays.iter().map(|relay| relay.observer.activity()).collect();
        format!(
            "{engine}, ordering {:?}, interval {:?}, {relays:?}",
            self.policy.ordering, self.claim_interval
        )
    }
}

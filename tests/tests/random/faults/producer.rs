//! Writes bursts of events whenever the backlog runs low, so that the load follows the queue's speed.

use std::time::Duration;

use anyhow::Result;
use outbox_schema::NewEvent;
use outbox_tests::checker::{Attempt, Outcome};
use outbox_tests::fixture::Database;
use outbox_tests::writers::{event_type, tenant};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::settings::MAX_DELAY;
use super::store::Store;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const KEYS: u32 = 60;

pub(super) struct Producer {
    pub(super) attempts: Vec<Attempt>,
    backlog: u32,
    has_delays: bool,
    rng: StdRng,
}

impl Producer {
    pub(super) fn new(seed: u64, backlog: u32, has_delays: bool) -> Self {
        Self { attempts: Vec::new(), backlog, has_delays, rng: StdRng::seed_from_u64(seed) }
    }

    /// Writes until `faults` ends, and returns its result.
    pub(super) async fn run_during<T>(&mut self, store: &Store, faults: impl Future<Output = T>) -> T {
        let stop = CancellationToken::new();
        let faults = async {
            let _guard = stop.drop_guard_ref();
            faults.await
        };
        tokio::join!(faults, self.run(store, &stop)).0
    }

    async fn run(&mut self, store: &Store, stop: &CancellationToken) {
        while !stop.is_cancelled() {
            // Faults cause errors, after which the connection may be unusable.
            if let Ok(mut database) = store.connect().await {
                while !stop.is_cancelled() && self.refill(&mut database).await.is_ok() {
                    sleep(POLL_INTERVAL).await;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Writes a burst if less than half of the backlog is left.
    pub(super) async fn refill(&mut self, database: &mut Database) -> Result<()> {
        let waiting =
            "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL AND aggregate_id LIKE 'burst%'";
        let waiting = u32::try_from(database.number(waiting).await?)?;
        if waiting > self.backlog / 2 {
            return Ok(());
        }
        let first = self.attempts.len();
        let events = (waiting..self.backlog).map(|_| self.next_event()).collect();
        database.enqueue(events).await?;
        self.attempts[first..].iter_mut().for_each(|attempt| attempt.outcome = Outcome::Committed);
        Ok(())
    }

    fn next_event(&mut self) -> NewEvent {
        // One key is busy, so that claims park its events.
        let key =
            format!("burst{}", if self.rng.random_bool(0.08) { 0 } else { self.rng.random_range(0..KEYS) });
        let mut event = NewEvent::new("Order", &key).priority(self.rng.random_range(0..2));
        let id = event.event_id().unwrap();
        event = event.event_type(event_type(id)).header("tenant", tenant(id));
        let mut attempt =
            Attempt { id, key, position: self.attempts.len() as u64, outcome: Outcome::Unknown };
        if self.has_delays && self.rng.random_bool(0.2) {
            event = event.delay(MAX_DELAY.mul_f64(self.rng.random()));
            // A delayed event has no place in the order of its key.
            attempt.key = id.to_string();
        }
        self.attempts.push(attempt);
        event
    }
}

//! Simulated producers, and sinks that record or count the delivered events.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use async_trait::async_trait;
use outbox_sinks::{Answer, Cause, Message, Sink};
use sqlx::{Connection, PgConnection, SqliteConnection};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::engine::{Engine, open_sqlite};

/// A producer's database connection.
pub(crate) enum Writer {
    Postgres(PgConnection),
    Sqlite(SqliteConnection),
}

impl Writer {
    pub(crate) async fn connect(engine: Engine, url: &str) -> Result<Self> {
        Ok(match engine {
            Engine::Postgres => Self::Postgres(PgConnection::connect(url).await?),
            Engine::Sqlite => Self::Sqlite(open_sqlite(url).await?),
        })
    }

    /// Commits one event.
    pub(crate) async fn insert(&mut self, id: Uuid, key: u32, payload: &str) -> Result<()> {
        match self {
            Self::Postgres(db) => {
                let sql = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
                           VALUES ($1, 'Order', $2, $3::json)";
                sqlx::query(sql).bind(id).bind(key.to_string()).bind(payload).execute(db).await?;
            }
            Self::Sqlite(db) => {
                let sql = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
                           VALUES (?1, 'Order', ?2, ?3)";
                sqlx::query(sql).bind(id.to_string()).bind(key.to_string()).bind(payload).execute(db).await?;
            }
        }
        Ok(())
    }
}

/// A group of producers. Each has its own connection and commits one event per transaction.
#[derive(Clone, Debug)]
pub(crate) struct Producers {
    pub(crate) engine: Engine,
    pub(crate) url: String,
    pub(crate) connections: u32,
    pub(crate) keys: u32,
    pub(crate) payload: String,
    /// The combined target rate in events per second, or `None` for no limit. Producers that fall behind
    /// insert without pausing until they catch up.
    pub(crate) rate: Option<u32>,
}

impl Producers {
    /// Inserts events until `stop` is cancelled, and returns the sorted commit latencies in milliseconds.
    pub(crate) async fn run(self, stop: CancellationToken, log: Arc<DeliveryLog>) -> Result<Vec<f64>> {
        let mut tasks = JoinSet::new();
        for _ in 0..self.connections {
            tasks.spawn(self.clone().produce(stop.clone(), Arc::clone(&log)));
        }
        let mut latencies_ms = Vec::new();
        for produced in tasks.join_all().await {
            latencies_ms.extend(produced?);
        }
        latencies_ms.sort_by(f64::total_cmp);
        Ok(latencies_ms)
    }

    async fn produce(self, stop: CancellationToken, log: Arc<DeliveryLog>) -> Result<Vec<f64>> {
        let mut writer = Writer::connect(self.engine, &self.url).await?;
        let mut ticks = self.rate.map(|rate| {
            let mut ticks = interval(Duration::from_secs(1) * self.connections / rate.max(1));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
            ticks
        });
        let mut latencies_ms = Vec::new();
        while !stop.is_cancelled() {
            if let Some(ticks) = &mut ticks {
                ticks.tick().await;
            }
            let (id, start) = (Uuid::now_v7(), Instant::now());
            writer.insert(id, rand::random_range(0..self.keys), &self.payload).await?;
            log.committed(id);
            latencies_ms.push(start.elapsed().as_secs_f64() * 1000.0);
        }
        Ok(latencies_ms)
    }
}

/// The commit and acknowledgement times of an event. They can be recorded in either order.
#[derive(Clone, Copy, Default)]
struct Times {
    committed: Option<Instant>,
    acked: Option<Instant>,
}

/// Records when each event was committed and acknowledged.
#[derive(Default)]
pub(crate) struct DeliveryLog {
    seen: Mutex<HashMap<Uuid, Times>>,
}

impl DeliveryLog {
    fn committed(&self, id: Uuid) {
        self.with_times(|seen| seen.entry(id).or_default().committed = Some(Instant::now()));
    }

    /// Returns the number of committed events and the number of acknowledged events.
    pub(crate) fn counts(&self) -> (usize, usize) {
        self.with_times(|seen| {
            let committed = seen.values().filter(|times| times.committed.is_some());
            let acked = seen.values().filter(|times| times.acked.is_some());
            (committed.count(), acked.count())
        })
    }

    /// Returns the sorted delivery latencies, in milliseconds, of events committed at or after `since`. If an
    /// event was acknowledged before the producer's commit returned, its latency counts as zero.
    pub(crate) fn latencies_ms(&self, since: Instant) -> Vec<f64> {
        self.with_times(|seen| {
            let both = seen.values().filter_map(|times| times.committed.zip(times.acked));
            let mut latencies: Vec<f64> = both
                .filter(|(committed, _)| *committed >= since)
                .map(|(committed, acked)| acked.saturating_duration_since(committed).as_secs_f64() * 1000.0)
                .collect();
            latencies.sort_by(f64::total_cmp);
            latencies
        })
    }

    fn with_times<R>(&self, change: impl FnOnce(&mut HashMap<Uuid, Times>) -> R) -> R {
        change(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until every committed event has been delivered.
    pub(crate) async fn caught_up(&self) {
        loop {
            let (committed, acked) = self.counts();
            if acked >= committed {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Accepts every event and records the time of its first delivery.
#[async_trait]
impl Sink for DeliveryLog {
    fn kind(&self) -> &'static str {
        "log"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: tokio::time::Instant) -> Vec<Answer> {
        let now = Instant::now();
        self.with_times(|seen| {
            for message in batch {
                seen.entry(message.event.id).or_default().acked.get_or_insert(now);
            }
        });
        vec![Answer::Acked { receipt: None }; batch.len()]
    }

    async fn check(&self, _deadline: tokio::time::Instant) -> Result<String, String> {
        Ok("ready".to_owned())
    }

    async fn close(&self) {}
}

/// A sink that counts delivered events and can be configured to fail the first attempt of some events.
pub(crate) struct CountingSink {
    delivered: AtomicU64,
    fail_every: u64,
}

impl CountingSink {
    /// Creates a sink that fails every Nth event once, where N is `fail_every`. Zero disables failures.
    pub(crate) fn new(fail_every: u64) -> Self {
        Self { delivered: AtomicU64::new(0), fail_every }
    }

    pub(crate) fn delivered(&self) -> u64 {
        self.delivered.load(Ordering::Relaxed)
    }

    /// Waits for `seconds` and returns the throughput during that time, in events per second.
    pub(crate) async fn measure_rate(&self, seconds: u64) -> f64 {
        let (before, start) = (self.delivered(), Instant::now());
        sleep(Duration::from_secs(seconds)).await;
        (self.delivered() - before) as f64 / start.elapsed().as_secs_f64()
    }
}

#[async_trait]
impl Sink for CountingSink {
    fn kind(&self) -> &'static str {
        "counter"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: tokio::time::Instant) -> Vec<Answer> {
        let (mut keys, mut delivered) = (HashSet::new(), 0);
        let mut answer = |message: &Message<'_>| {
            let event = message.event;
            // To preserve order, do not send later events with the same key as a failed event.
            if keys.contains(&event.aggregate_id) {
                return Answer::Unsent;
            }
            if event.retry_count == 0 && event.seq.unsigned_abs().checked_rem(self.fail_every) == Some(0) {
                keys.insert(event.aggregate_id.clone());
                return Answer::refused(Cause::Unclear, "simulated failure");
            }
            delivered += 1;
            Answer::Acked { receipt: None }
        };
        let answers = batch.iter().map(&mut answer).collect();
        self.delivered.fetch_add(delivered, Ordering::Relaxed);
        answers
    }

    async fn check(&self, _deadline: tokio::time::Instant) -> Result<String, String> {
        Ok("ready".to_owned())
    }

    async fn close(&self) {}
}

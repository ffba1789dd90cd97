//! Describes one run of the soak test for events: its settings, its load and its faults.

use std::time::Duration;

use outbox_tests::clock::Direction;
use outbox_tests::fixture::Engine;
use outbox_tests::proxy::Condition;
use outbox_tests::writers::Load;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::failing_rows::ROWS_PER_KIND;
use super::fan_out;
use super::plan::{Fault, soak_duration_or};
use super::progress::Progress;
use super::settings::{FailingRows, Retention, Settings, pick};
use super::store::draw_refusals;
use super::webhook::REJECTION_TIME;

pub(super) const LEASE: Duration = Duration::from_secs(3);
pub(super) const QUEUE: &str = "default";
pub(super) const DESTINATION: &str = "events";
const HOUR: i32 = 3600;

/// The time allowed for a claim and its settle.
const CLAIM_TIME: Duration = Duration::from_millis(50);

const CLAIM_INTERVALS: [Option<Duration>; 3] = [Some(Duration::ZERO), None, Some(Duration::from_millis(200))];

/// The longest time between two probes of a sink.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sink {
    Redis,
    Http { concurrency: u32, latency: Duration },
}

#[derive(Clone, Debug)]
pub(super) struct Scenario {
    pub(super) engine: Engine,
    pub(super) settings: Settings,
    pub(super) sink: Sink,
    pub(super) batch: u32,
    /// `None` leaves the default.
    pub(super) claim_interval: Option<Duration>,
    /// Whether the queue copies its events to the sink's queue, to a job queue and to endpoints.
    pub(super) has_fan_out: bool,
    pub(super) store_name: Option<&'static str>,
    /// The number of relays that faults are injected into.
    pub(super) relays: usize,
    pub(super) relay_faults: Vec<Fault>,
    pub(super) server_faults: Vec<Fault>,
    /// The minimum duration of fault injection. A run also continues until every fault has occurred once.
    pub(super) duration: Duration,
}

impl Scenario {
    /// Returns a run with one relay and no faults.
    pub(super) fn quiet(engine: Engine, settings: Settings, sink: Sink) -> Self {
        let (relay_faults, server_faults) = (Vec::new(), Vec::new());
        Self {
            engine,
            settings,
            sink,
            batch: 100,
            claim_interval: None,
            has_fan_out: false,
            store_name: None,
            relays: 1,
            relay_faults,
            server_faults,
            duration: Duration::ZERO,
        }
    }

    /// Returns a run with hundreds of events per second and every fault. With an even seed, the queue has limits
    /// that it reaches only after a fault.
    pub(super) fn busy(engine: Engine, seed: u64) -> Self {
        let settings = Settings {
            retention: Retention::KeepBriefly,
            max_in_flight: seed.is_multiple_of(2).then_some(450),
            rate_per_second: seed.is_multiple_of(2).then_some(5000),
            ..Settings::plain(LEASE)
        };
        Self {
            relays: if engine == Engine::Postgres { 3 } else { 2 },
            relay_faults: relay_faults(engine),
            server_faults: server_faults(engine, seed),
            duration: soak_duration_or(25),
            claim_interval: pick(&mut StdRng::seed_from_u64(seed), &CLAIM_INTERVALS),
            ..Self::quiet(engine, settings, Sink::Redis)
        }
    }

    /// Draws the settings, and about half of the faults.
    pub(super) fn draw(engine: Engine, seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let settings =
            Settings::draw(rng, LEASE, &[Retention::Keep, Retention::KeepBriefly, Retention::Delete]);
        let latency = Duration::from_millis(pick(rng, &[2, 20, 150]));
        let sink = Sink::Http { concurrency: pick(rng, &[1, 4, 16]), latency };
        let (batch, relays) = (pick(rng, &[1, 2, 10, 100, 500]), rng.random_range(1..=3));
        let (mut relay_faults, mut server_faults) = (relay_faults(engine), server_faults(engine, seed));
        relay_faults.retain(|_| rng.random_bool(0.6));
        server_faults
            .retain(|fault| matches!(fault, Fault::RewriteTable | Fault::OverrideLimits) || rng.random());
        if settings.has_clock_steps {
            server_faults.extend([Direction::Forward, Direction::Back].map(Fault::StepClock));
        }
        let duration = soak_duration_or(10);
        Self {
            engine,
            settings,
            sink,
            batch,
            has_fan_out: false,
            store_name: pick(rng, &[None, Some("shard-1")]),
            claim_interval: pick(rng, &CLAIM_INTERVALS),
            relays,
            relay_faults,
            server_faults,
            duration,
        }
    }

    /// Returns a run with fan-out, every fault of the relays, and four other faults.
    pub(super) fn fan_out(engine: Engine, seed: u64) -> Self {
        let (drawn, rng) = (Self::draw(engine, seed), &mut StdRng::seed_from_u64(!seed));
        let Settings { retention, has_notifications, has_delays, .. } = drawn.settings;
        // Each event has up to four copies, so an unlimited queue would use all of the CPU.
        let (rate_per_second, rate_burst) = (Some(30), Some(10));
        let settings = Settings {
            retention,
            has_notifications,
            has_delays,
            rate_per_second,
            rate_burst,
            ..Settings::plain(LEASE)
        };
        let mut server_faults = server_faults(engine, seed);
        // The worker would keep the small disk mounted.
        server_faults.retain(|fault| *fault != Fault::FullDisk);
        server_faults.shuffle(rng);
        server_faults.truncate(if outbox_tests::is_long_run() { usize::MAX } else { 4 });
        Self {
            settings,
            sink: Sink::Http { concurrency: 16, latency: Duration::from_millis(pick(rng, &[20, 150])) },
            batch: pick(rng, &[10, 100]),
            has_fan_out: true,
            relays: 2,
            relay_faults: relay_faults(engine),
            server_faults,
            ..drawn
        }
    }

    /// Returns the configuration that all relays share. The sink listens on `port`.
    pub(super) fn config(&self, port: u16) -> String {
        let sink = match self.sink {
            Sink::Redis => format!("type = \"redis\"\nurl = \"redis://127.0.0.1:{port}\""),
            Sink::Http { concurrency, .. } => format!(
                "type = \"http\"\nurl = \"http://127.0.0.1:{port}/\"\nallow_private_addresses = true\n\
                 concurrency = {concurrency}"
            ),
        };
        let to_broker = format!("sink = \"broker\"\ndestination = \"{DESTINATION}\"\n");
        let mut batch = format!("batch = {}\npublish_timeout = \"1500ms\"\n", self.batch);
        batch.extend(self.claim_interval.map(|interval| format!("claim_interval = \"{interval:?}\"\n")));
        let delivery = match self.has_fan_out {
            true => fan_out::config(&self.settings, &to_broker, &batch),
            false => to_broker + batch.as_str(),
        };
        format!("{}{delivery}[sinks.broker]\n{sink}\n", self.settings.config(self.engine, QUEUE))
    }

    pub(super) fn progress(&self) -> Progress {
        let (latency, parallelism) = match self.sink {
            Sink::Redis => (Duration::ZERO, self.batch),
            Sink::Http { concurrency, latency } => (latency, self.batch.min(concurrency)),
        };
        let (latency, probes) = match self.settings.failing_rows {
            FailingRows::Never => (latency, 1),
            // A probe can hit each rejected event before it reaches an acceptable one.
            FailingRows::BeforeFaults | FailingRows::AfterFaults => {
                (latency.max(REJECTION_TIME), 1 + ROWS_PER_KIND)
            }
        };
        Progress::new(&self.settings, CLAIM_TIME + latency, parallelism, MAX_PROBE_INTERVAL * probes)
    }

    /// Returns two steady workloads, or none if the queue is too slow for them. The first workload commits
    /// immediately. The second workload commits some transactions long after `seq` was assigned, and then
    /// immediately writes to the same keys again.
    pub(super) fn loads(&self, seed: u64) -> Vec<Load> {
        let (mut writers, late, max_commit_delay) = match self.engine {
            Engine::Postgres => (20, 0.5, Duration::from_secs(6)),
            // Delay only a few commits, because an open transaction holds SQLite's only write lock.
            Engine::Sqlite => (2, 0.01, Duration::from_secs(2)),
        };
        let mut pause = Duration::from_millis(30);
        if self.sink != Sink::Redis {
            // Four writers, which commit two events at a time on average, use a quarter of the queue's capacity.
            (writers, pause) = (2, pause.max(self.progress().time_per_row * 32));
        }
        if pause > Duration::from_secs(3) || self.duration.is_zero() {
            return Vec::new();
        }
        let usual = Load {
            prefix: "k",
            keys: 200,
            writers,
            rollbacks: 0.2,
            late: 0.0,
            max_commit_delay,
            pause,
            seed,
        };
        vec![usual, Load { prefix: "long", keys: 8, writers: 2, late, seed: !seed, ..usual }]
    }
}

fn relay_faults(engine: Engine) -> Vec<Fault> {
    let mut faults = vec![Fault::KillRelay, Fault::KillRelay, Fault::StopRelay, Fault::StopRelayInStatement];
    if engine == Engine::Postgres {
        faults.extend([Fault::WrongClock(HOUR), Fault::WrongClock(-HOUR)]);
    }
    faults
}

fn server_faults(engine: Engine, seed: u64) -> Vec<Fault> {
    let conditions = [
        Condition::Slow(Duration::from_millis(50)),
        Condition::DropResponses,
        Condition::Blackhole,
        Condition::Reset,
    ];
    let mut faults = conditions.map(Fault::BrokerLink).to_vec();
    faults.extend([Fault::BrokerOutage, Fault::PlainSql, Fault::RewriteTable, Fault::OldSnapshot]);
    faults.push(Fault::OverrideLimits);
    match engine {
        Engine::Postgres => {
            faults.extend(conditions.map(Fault::StoreLink));
            faults.extend(draw_refusals(seed).map(Fault::StoreLink));
            faults.extend([Fault::StopStore, Fault::KillStore]);
        }
        Engine::Sqlite => faults.push(Fault::FullDisk),
    }
    faults
}

//! Runs three processes for each source through seeded schedules, which kill or freeze them after any statement.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::{Backlog, Protocol, Turn};
use crate::source::Source;
use crate::test_support::memory::{
    COPY_QUEUE, MemorySource, MemoryStore, Rule, StoreContents, Table, World, pause,
};
use crate::test_support::mirror::Mirror;

const SINGLE_SOURCE: &[&str] = &[""];
const TENANTS: &[&str] = &["one", "two"];
const KEYS: [char; 3] = ['a', 'b', 'c'];
const BATCH_ROWS: usize = 2;
/// The times between a process's turns. The last one outlasts the protocol's waits.
const TURN_INTERVALS: [Duration; 5] = {
    let short = Duration::from_millis(300);
    [short, short, short, short, Duration::from_secs(70)]
};
const STEPS: usize = 800;
const MAX_FINAL_STEPS: usize = 5000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deployment {
    /// All processes share one store, which survives. Any duplicate is a fault.
    OneStore,
    /// There are two stores, which are lost, restored to earlier states, or cloned under the running processes.
    ReplacedStores,
    /// The same, and half of the queries read an earlier state of the source, as behind a proxy that sends reads to a replica.
    Replica,
    /// The stores are replaced, and the source is dumped and loaded again, one row at a time.
    RestoredSource,
    /// The stores are replaced, and some rows are inserted with a mark. Such rows can be overtaken.
    InsertedMarks,
}

#[derive(Debug, PartialEq, Eq)]
enum Fault {
    Loss,
    Inversion,
    Duplicate,
    Stuck,
    /// The store keeps the records of more rows than the last few.
    Leak,
    /// `run --once` would have reported success too early.
    NotCopied,
}

type Process = Pin<Box<dyn Future<Output = ()>>>;

/// What has happened to the events of one source.
#[derive(Default)]
struct History {
    /// The `seq` of each key's open transaction.
    open: BTreeMap<char, i64>,
    last_seq: i64,
    committed: BTreeMap<i64, char>,
    delivered: Vec<i64>,
    /// The rows that a restore has yet to load.
    dump: Table,
}

struct Run {
    deployment: Deployment,
    names: &'static [&'static str],
    world: Arc<Mutex<World>>,
    /// The SQLite files that repeat every operation of the processes.
    mirror: Option<Arc<Mirror>>,
    rng: StdRng,
    started_processes: usize,
    histories: BTreeMap<&'static str, History>,
    backups: Vec<StoreContents>,
    /// Whether each event is replaced by a copy, which is delivered instead.
    has_fan_out: bool,
}

impl Run {
    fn new(deployment: Deployment, names: &'static [&'static str], removed: &[Rule], seed: u64) -> Self {
        Self {
            deployment,
            names,
            world: World::new(names, !seed, removed),
            mirror: None,
            rng: StdRng::seed_from_u64(seed),
            started_processes: 0,
            histories: names.iter().map(|name| (*name, History::default())).collect(),
            backups: vec![StoreContents::default()],
            has_fan_out: seed % 2 == 1,
        }
    }

    fn connect(&self, name: &'static str, store: usize) -> (Box<dyn Source>, MemoryStore) {
        let source = MemorySource::new(Arc::clone(&self.world), name, store);
        let source = match &self.mirror {
            Some(mirror) => mirror.source(name, source),
            None => Box::new(source),
        };
        (source, MemoryStore { world: Arc::clone(&self.world), index: store })
    }

    fn start_process(&mut self, slot: usize) -> Process {
        let (name, is_third) = (self.names[slot / 3], slot % 3 == 2);
        let (source, store) =
            self.connect(name, usize::from(is_third && self.deployment != Deployment::OneStore));
        self.started_processes += 1;
        let process = format!("relay#{}", self.started_processes);
        Box::pin(async move {
            let mut protocol = Protocol::new(source, name.to_owned(), &store, &process, BATCH_ROWS);
            let mut now = Instant::now();
            for interval in TURN_INTERVALS.into_iter().cycle() {
                match protocol.turn(now).await {
                    Ok(Turn::Backlog) => drop(protocol.shrink_batch().await),
                    Ok(_) => {}
                    Err(error) => assert!(error.to_string().contains("twice within a minute"), "{error}"),
                }
                now += interval;
                pause().await;
            }
        })
    }

    /// Begins or commits a transaction. Those of different keys overlap, so rows commit out of `seq` order.
    fn write(&mut self, name: &'static str, key: char) {
        let history = self.histories.entry(name).or_default();
        let mut world = self.world.lock();
        let table = world.table(name);
        // The application waits for the end of a restore.
        if let Some((seq, key)) = history.dump.rows.pop_first() {
            table.rows.insert(seq, key);
            table.held.extend(history.dump.held.take(&seq));
        } else if let Some(seq) = history.open.remove(&key) {
            table.rows.insert(seq, key);
            if self.deployment == Deployment::InsertedMarks && self.rng.random_bool(0.2) {
                table.held.insert(seq);
            }
            history.committed.insert(seq, key);
            self.mirror.iter().for_each(|mirror| mirror.insert(name, seq));
        } else if self.deployment == Deployment::RestoredSource && self.rng.random_bool(0.15) {
            (history.dump.rows, history.dump.held) =
                (std::mem::take(&mut table.rows), std::mem::take(&mut table.held));
        } else {
            history.last_seq += 1;
            history.open.insert(key, history.last_seq);
        }
    }

    fn deliver(&mut self, store: usize, name: &'static str, key: char, is_copy: bool) {
        let mut world = self.world.lock();
        let events = &mut world.stores[store].unfinished;
        let first = events.iter().position(|event| {
            event.aggregate_id.starts_with(name)
                && event.aggregate_id.ends_with(key)
                && (event.queue == COPY_QUEUE) == is_copy
        });
        match first.map(|index| events.remove(index)) {
            Some(event) if self.has_fan_out && !is_copy => world.fan_out(store, event),
            event => {
                self.histories.entry(name).or_default().delivered.extend(event.map(|event| event.row.seq));
            }
        }
    }

    fn disturb_databases(&mut self, store: usize) {
        let mut world = self.world.lock();
        if self.deployment != Deployment::OneStore && self.rng.random_bool(0.1) {
            self.backups.push(world.stores[store].clone());
        }
        if self.deployment != Deployment::OneStore && self.rng.random_bool(0.02) {
            let age = self.rng.random_range(0..5);
            let backup = self.backups.iter().rev().nth(age).filter(|_| age < 4);
            world.stores[store] = backup.cloned().unwrap_or_default();
        }
        if self.deployment == Deployment::Replica && self.rng.random_bool(0.03) {
            world.replica = Some(world.primary.clone());
        }
    }

    /// Checks that every row before the first uncopied one is in the store, or has been delivered.
    fn reports_uncopied_rows(&self, name: &'static str, store: usize) -> bool {
        let (source, connection) = self.connect(name, store);
        let mut protocol = Protocol::new(source, name.to_owned(), &connection, "", BATCH_ROWS);
        let mut unchecked = Some(i64::MIN);
        let first_uncopied = loop {
            match complete(protocol.backlog(&mut unchecked)).expect("no statement fails") {
                Backlog::Checking => {}
                Backlog::Uncopied { first, .. } => break first,
                Backlog::Copied => break i64::MAX,
            }
        };
        let events = &self.world.lock().stores[store].unfinished;
        let History { committed, delivered, dump, .. } = &self.histories[name];
        committed.range(..first_uncopied).all(|(seq, _)| {
            delivered.contains(seq)
                || dump.rows.contains_key(seq)
                || events.iter().any(|event| event.aggregate_id.starts_with(name) && event.row.seq == *seq)
        })
    }

    fn is_finished(&self) -> bool {
        let world = self.world.lock();
        world.primary.values().all(|table| table.rows.is_empty())
            && world.stores.iter().all(|store| store.unfinished.is_empty())
            && self.histories.values().all(|history| history.dump.rows.is_empty())
    }

    /// An empty table is not swept, so this adds a row that never finishes. Only its record may then remain.
    fn forgets_deleted_rows(&mut self, processes: &mut [Process]) -> bool {
        const SEQ: i64 = 1 << 20;
        for name in self.names {
            self.world.lock().table(name).rows.insert(SEQ, 'z');
            self.mirror.iter().for_each(|mirror| mirror.insert(name, SEQ));
        }
        (0..MAX_FINAL_STEPS).any(|_| {
            processes.iter_mut().step_by(3).for_each(resume);
            self.world.lock().stores[0].records.keys().all(|(_, row)| row.seq == SEQ)
        })
    }

    fn play(mut self) -> Result<(), Fault> {
        let slots = 3 * self.names.len();
        let mut processes: Vec<_> = (0..slots).map(|slot| self.start_process(slot)).collect();
        self.world.lock().lock_probability = 0.1;
        let mut frozen_until = vec![0; slots];
        let delivery_rate = *[0.02, 0.1, 0.3].choose(&mut self.rng).unwrap();
        for now in 0..STEPS * self.names.len() {
            let (slot, store) = (self.rng.random_range(0..slots), self.rng.random_range(0..2));
            let name = self.names[slot / 3];
            let [written, delivered] = [(); 2].map(|()| *KEYS.choose(&mut self.rng).unwrap());
            if self.rng.random_bool(0.1) {
                self.write(name, written);
            }
            if self.rng.random_bool(delivery_rate) {
                let is_copy = self.has_fan_out && self.rng.random();
                self.deliver(store, name, delivered, is_copy);
            }
            if self.rng.random_bool(0.01) {
                processes[slot] = self.start_process(slot);
            }
            if self.rng.random_bool(0.04) {
                frozen_until[slot] = now + self.rng.random_range(0..150);
            }
            self.disturb_databases(store);
            if now >= frozen_until[slot] {
                resume(&mut processes[slot]);
            }
            // The search for a removed rule must find a fault in the deliveries.
            let is_complete = self.world.lock().removed.is_empty();
            if is_complete
                && self.deployment != Deployment::Replica
                && now % 50 == 0
                && !self.reports_uncopied_rows(name, store)
            {
                return Err(Fault::NotCopied);
            }
        }
        self.world.lock().replica = None;
        processes.iter_mut().for_each(resume);
        for _ in 0..MAX_FINAL_STEPS {
            if self.is_finished() {
                self.histories.values().try_for_each(|history| history.check(self.deployment))?;
                return if self.forgets_deleted_rows(&mut processes) { Ok(()) } else { Err(Fault::Leak) };
            }
            for (name, own_processes) in self.names.iter().zip(processes.chunks_mut(3)) {
                resume(&mut own_processes[0]);
                if !self.histories[name].dump.rows.is_empty() {
                    self.write(name, KEYS[0]);
                }
                for key in KEYS {
                    for (store, is_copy) in [(0, false), (0, true), (1, false), (1, true)] {
                        self.deliver(store, name, key, is_copy);
                    }
                }
            }
        }
        Err(Fault::Stuck)
    }
}

impl History {
    fn check(&self, deployment: Deployment) -> Result<(), Fault> {
        let mut seen = BTreeSet::new();
        let first: Vec<i64> = self.delivered.iter().copied().filter(|seq| seen.insert(*seq)).collect();
        let is_ordered = |key: &char| first.iter().filter(|seq| self.committed[seq] == *key).is_sorted();
        if !seen.iter().eq(self.committed.keys()) {
            Err(Fault::Loss)
        } else if deployment != Deployment::InsertedMarks && !KEYS.iter().all(is_ordered) {
            Err(Fault::Inversion)
        } else if deployment == Deployment::OneStore && first.len() < self.delivered.len() {
            Err(Fault::Duplicate)
        } else {
            Ok(())
        }
    }
}

/// Lets the process run until the end of its next statement.
fn resume(process: &mut Process) {
    assert!(process.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
}

fn complete<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}

fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("the variable is a number"))
}

#[test]
fn no_schedule_loses_reorders_or_strands_an_event() {
    let first_seed = number_from("OUTBOX_TEST_SEED", 1);
    for deployment in [
        Deployment::OneStore,
        Deployment::ReplacedStores,
        Deployment::Replica,
        Deployment::RestoredSource,
        Deployment::InsertedMarks,
    ] {
        for seed in first_seed..first_seed + number_from("OUTBOX_TEST_CASES", 100) {
            let names = if seed % 3 == 0 { TENANTS } else { SINGLE_SOURCE };
            let result = Run::new(deployment, names, &[], seed).play();
            assert_eq!(result, Ok(()), "{deployment:?}, {names:?}, OUTBOX_TEST_SEED={seed}");
        }
    }
}

#[test]
fn no_schedule_loses_an_event_in_sqlite_files() {
    let first_seed = number_from("OUTBOX_TEST_SEED", 1);
    for deployment in [Deployment::OneStore, Deployment::ReplacedStores] {
        for seed in first_seed..first_seed + number_from("OUTBOX_TEST_CASES", 100).div_ceil(100) {
            let run = Run { mirror: Some(Mirror::new(TENANTS)), ..Run::new(deployment, TENANTS, &[], seed) };
            assert_eq!(run.play(), Ok(()), "{deployment:?}, OUTBOX_TEST_SEED={seed}");
        }
    }
}

#[test]
fn the_schedules_detect_the_removal_of_each_rule() {
    const MAX_SEED: u64 = 2000;
    // The tokens keep the order when the highest mark has a record, and a lower one has none. Few schedules get there, so the last cases
    // hide the highest mark.
    for (rules, deployment) in [
        (&[Rule::FencedCopy][..], Deployment::OneStore),
        (&[Rule::SkipRecordedRows], Deployment::OneStore),
        (&[Rule::ForgetInCommit], Deployment::OneStore),
        (&[Rule::SweepRecords], Deployment::OneStore),
        (&[Rule::NoCursor], Deployment::OneStore),
        (&[Rule::RecordCopies], Deployment::ReplacedStores),
        (&[Rule::DeleteWhenFinished], Deployment::ReplacedStores),
        (&[Rule::Agreement], Deployment::ReplacedStores),
        (&[Rule::DistrustMarks], Deployment::RestoredSource),
        (&[Rule::DistrustMarks], Deployment::InsertedMarks),
        (&[Rule::HighestMark], Deployment::RestoredSource),
        (&[Rule::FencedMarks, Rule::HighestMark], Deployment::ReplacedStores),
        (&[Rule::TokenOnResetPages, Rule::HighestMark], Deployment::Replica),
        (&[Rule::LastToken, Rule::HighestMark], Deployment::Replica),
    ] {
        let play = |removed, seed| Run::new(deployment, SINGLE_SOURCE, removed, seed).play();
        let seed = (0..MAX_SEED).find(|seed| play(rules, *seed).is_err());
        let seed = seed.unwrap_or_else(|| panic!("no schedule needs {:?}", rules[0]));
        assert_eq!(play(&rules[1..], seed), Ok(()), "seed {seed} fails even with {:?}", rules[0]);
    }
}

//! The application, operator and clock steps that push cases and job cases share. Each step is applied to
//! both the store and the reference model.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use outbox_store::limits::QueueLimits;
use outbox_store::schedules::WaitingRetry;
use outbox_store::{Change, OnFailed, Ordering, Published, QueuePolicy, Selection, Store};
use outbox_tests::contract::{Available, NewRow, Relay, StoreExt, When, Writer, row};
use outbox_tests::harness::SqlHarness;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use time::OffsetDateTime;
use uuid::Uuid;

use super::limits::Limits;
use super::manual::ManualChange;
use super::reference::{KEYLESS_PREFIX, QUEUES, Reference, SCHEDULE_KEY, State, UNIQUE_PREFIX};
use super::unique::{Requests, SMALL_BATCH_BYTES};
use crate::routing::copy_of;

pub(super) const HOUR: Duration = Duration::from_secs(3600);
const KEYS: [&str; 3] = ["A", "B", SCHEDULE_KEY];
/// Keeps a case with a large backlog short.
const MAX_COPIES: usize = 4;
/// A case is steady if its seed is a multiple of this number.
const STEADY_SEED_DIVISOR: u64 = 5;
pub(super) const STEADY_STEPS: usize = 80;

/// An application transaction that has inserted rows but not yet committed.
struct OpenTransaction {
    writer: Box<dyn Writer>,
    rows: Vec<NewRow>,
}

pub(super) struct Case<'a> {
    pub(super) h: Arc<dyn SqlHarness>,
    pub(super) rng: StdRng,
    pub(super) policy: Arc<QueuePolicy>,
    /// The last relay serves the second queue. All others serve the default queue.
    pub(super) relays: Vec<Relay>,
    pub(super) model: Reference,
    pub(super) limits: Limits,
    pub(super) requests: Requests,
    pub(super) has_jobs: bool,
    /// Whether most jobs are ready, and few have a priority. PostgreSQL claims such jobs with its shortcuts.
    pub(super) has_plain_jobs: bool,
    /// Whether the first relay or worker keeps up with an ordered queue that starts without limits. PostgreSQL then claims
    /// most rows with its shortcuts for a few events and for one job.
    pub(super) is_steady: bool,
    /// Whether the application cancels and reschedules rows.
    pub(super) changes_jobs: bool,
    open: Vec<OpenTransaction>,
    pub(super) paused: bool,
    /// The keys of the waiting rows that another transaction has locked.
    pub(super) locked_keys: Vec<String>,
    log: &'a Mutex<Vec<String>>,
}

impl<'a> Case<'a> {
    /// Creates a case with a random policy.
    pub(super) async fn new(
        h: Arc<dyn SqlHarness>,
        stores: &[Arc<dyn Store>],
        seed: u64,
        has_jobs: bool,
        log: &'a Mutex<Vec<String>>,
    ) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut policy = QueuePolicy::named("default");
        policy.batch = [1, 2, 3, 8, 64][rng.random_range(0..5)];
        policy.on_failed = if rng.random_bool(0.5) { OnFailed::Skip } else { OnFailed::Block };
        policy.published = if rng.random_bool(0.5) { Published::Keep } else { Published::Delete };
        policy.max_retries = rng.random_range(0..3);
        if rng.random_bool(if has_jobs { 0.4 } else { 0.25 }) {
            policy.ordering = Ordering::None;
        }
        if has_jobs && rng.random() {
            policy.batch_bytes = SMALL_BATCH_BYTES;
        }
        let is_steady = seed.is_multiple_of(STEADY_SEED_DIVISOR);
        if is_steady {
            (policy.ordering, policy.batch) = (Ordering::Key, policy.batch.max(3));
        }
        let policy = Arc::new(policy);
        stores[0].register_queues(&QUEUES).await.expect("register");
        let mut relays: Vec<_> =
            stores.iter().map(|store| Relay::on(Arc::clone(store), Arc::clone(&policy))).collect();
        let mut other = QueuePolicy::clone(&policy);
        QUEUES[1].clone_into(&mut other.name);
        relays.push(Relay::on(Arc::clone(&stores[0]), Arc::new(other)));
        let model = Reference::new(&policy);
        let limits = Limits::new(seed);
        let has_plain_jobs = has_jobs && (is_steady || rng.random());
        let case = Self {
            h,
            rng,
            policy,
            relays,
            model,
            limits,
            requests: Requests::default(),
            has_jobs,
            has_plain_jobs,
            is_steady,
            changes_jobs: !seed.is_multiple_of(2),
            open: Vec::new(),
            paused: false,
            locked_keys: Vec::new(),
            log,
        };
        case.log_step(format!("{:?}", case.policy));
        case
    }

    pub(super) fn log_step(&self, step: String) {
        self.log.lock().expect("log").push(step);
    }

    fn new_row(&mut self, key: &str) -> NewRow {
        let delayed = self.rng.random_bool(if self.has_jobs && !self.has_plain_jobs { 0.3 } else { 0.1 });
        let when = if delayed { When::In(HOUR) } else { When::Now };
        let mut row = row(key, "x").when(when);
        if key == SCHEDULE_KEY {
            "outbox-schedule".clone_into(&mut row.aggregate_type);
        }
        if self.has_jobs {
            row.priority = if self.has_plain_jobs { 0 } else { self.rng.random_range(-1..3) };
            let keyless_share = match (self.is_steady, self.has_plain_jobs) {
                (true, _) => 0.85,
                (false, true) => 0.6,
                (false, false) => 0.15,
            };
            if self.rng.random_bool(keyless_share) {
                "outbox-job".clone_into(&mut row.aggregate_type);
                let number = self.rng.random::<u32>();
                row.aggregate_id = format!("{KEYLESS_PREFIX}{number}");
                if self.has_plain_jobs && self.policy.ordering == Ordering::Key {
                    row.priority = [0, 0, 0, 0, 1, 2][number as usize % 6];
                }
            } else if delayed && self.rng.random_bool(0.6) {
                self.make_unique(&mut row);
            }
        }
        row
    }

    /// Begins a transaction and inserts `rows`. Other open transactions may have written the same keys.
    async fn write(&mut self, rows: Vec<NewRow>) -> OpenTransaction {
        let mut writer = self.h.begin().await;
        let mut inserted = Vec::new();
        for row in &rows {
            inserted.push((writer.insert(row).await, &row.aggregate_id));
        }
        self.log_step(format!("a transaction inserts {inserted:?}"));
        OpenTransaction { writer, rows }
    }

    async fn write_random_rows(&mut self) -> OpenTransaction {
        let key = KEYS[self.rng.random_range(0..KEYS.len())];
        let rows = (0..self.rng.random_range(1..4)).map(|_| self.new_row(key)).collect();
        self.write(rows).await
    }

    /// Commits, and reads each row's final `seq`.
    async fn commit(&mut self, OpenTransaction { writer, rows }: OpenTransaction) {
        writer.commit().await;
        let seqs: HashMap<_, _> = self.h.rows().await.iter().map(|row| (row.id, row.seq)).collect();
        let rows = Vec::from_iter(
            rows.into_iter().map(|row| (seqs[&row.id], row.aggregate_id, row.when != When::Now)),
        );
        self.log_step(format!("committed {rows:?}"));
        self.model.commit(QUEUES[0], rows);
    }

    async fn commit_or_roll_back(&mut self, open: OpenTransaction, rollback_share: f64) {
        if self.rng.random_bool(rollback_share) {
            self.log_step(format!(
                "rolled back {:?}",
                Vec::from_iter(open.rows.iter().map(|row| &row.aggregate_id))
            ));
            open.writer.rollback().await;
        } else {
            self.commit(open).await;
        }
    }

    pub(super) async fn insert(&mut self) {
        let open = self.write_random_rows().await;
        self.commit_or_roll_back(open, 0.1).await;
    }

    /// Inserts a few requests for unique jobs, and makes some of them due.
    pub(super) async fn request_unique_jobs(&mut self) {
        let mut rows = vec![row("", "x").when(When::In(HOUR)); self.rng.random_range(2..8)];
        for row in &mut rows {
            row.id = Uuid::now_v7();
            self.make_unique(row);
        }
        self.insert_rows(&rows).await;
        self.make_due().await;
    }

    /// Inserts more rows than a scan of `window` rows can read. Sometimes the number of distinct keys also
    /// exceeds that limit.
    pub(super) async fn insert_backlog(&mut self, window: u32) {
        let keys = [1, 5, 2 * window][self.rng.random_range(0..3)];
        let rows: Vec<_> =
            (0..2 * window).map(|_| row(&self.rng.random_range(0..keys).to_string(), "x")).collect();
        self.insert_rows(&rows).await;
    }

    pub(super) async fn insert_rows(&mut self, rows: &[NewRow]) {
        let open = self.write(rows.to_vec()).await;
        self.commit(open).await;
    }

    /// Moves the rows to other locations, which changes nothing in the model. The caller must have no open
    /// transaction.
    pub(super) async fn rewrite_table(&mut self) {
        if !self.open.is_empty() {
            return;
        }
        let rewrites = ["VACUUM FULL outbox_tasks", "CLUSTER outbox_tasks USING outbox_tasks_pkey"];
        let rewrite = rewrites[self.rng.random_range(0..rewrites.len())];
        self.log_step(rewrite.to_owned());
        self.h.sql(if self.h.concurrent_writers() { rewrite } else { "VACUUM" }).await;
    }

    /// Applies a command or a plain SQL update to a random selection of rows in any state, except the
    /// `locked` ones.
    pub(super) async fn change_manually(&mut self, locked: &[i64]) {
        let manual = ManualChange::random(&mut self.rng);
        let copies = matches!(manual, ManualChange::Command(Change::Copy));
        let share = [0.2, 0.5, 1.0][self.rng.random_range(0..3)];
        let mut rows = self.h.rows().await;
        rows.retain(|row| self.rng.random_bool(share) && !locked.contains(&row.seq));
        // A copy could later be moved to the first queue, with a `seq` above that of an open transaction's row.
        if rows.is_empty() || copies && !self.open.is_empty() {
            return;
        }
        let seqs = rows.iter().map(|row| row.seq.to_string()).collect::<Vec<_>>().join(", ");
        let is_action = self.rng.random_bool(0.7);
        self.log_step(format!("{manual:?} of {seqs}, as an action: {is_action}"));
        let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
        rows.retain(|row| manual.apply(self.model.entry(row.seq), is_action, self.has_jobs));
        self.requests.reorder(rows.iter().map(|row| &row.key));
        let update =
            |column, value| format!("UPDATE outbox_tasks SET {column} = '{value}' WHERE seq IN ({seqs})");
        match &manual {
            ManualChange::SetStatus(status) => self.h.sql(&update("status", status)).await,
            ManualChange::SetQueue(queue) => self.h.sql(&update("queue", queue)).await,
            ManualChange::RetryEarly { counts } => {
                let schedules = self.relays[0].store.schedules();
                for row in &rows {
                    let (retry_count, due_at) =
                        (row.retry_count.try_into().expect("count"), OffsetDateTime::UNIX_EPOCH);
                    let retry = WaitingRetry { id: row.id, retry_count, due_at, is_ordered: true };
                    schedules.retry_early(&retry, *counts).await.expect("retry early");
                }
            }
            ManualChange::Command(change) if is_action => {
                assert_eq!(self.run_action(change, &ids).await, rows.len() as u64);
            }
            ManualChange::Command(change) => {
                let operate = self.relays[0].store.admin();
                assert_eq!(operate.change(change, &ids, None).await.expect("change"), rows.len() as u64);
            }
        }
        // Only applications hold rows. Releasing other rows must change neither their order nor their times.
        let operate = self.relays[0].store.admin();
        for queue in QUEUES {
            assert_eq!(operate.held_events(queue, u32::MAX).await.expect("held events"), []);
        }
        if matches!(manual, ManualChange::Command(Change::RetryNow)) {
            operate.change(&Change::Release, &ids, None).await.expect("release");
        }
        if copies {
            for (original, copy) in rows.into_iter().rev().zip(self.h.rows().await.into_iter().rev()).rev() {
                self.model.commit(&original.queue, vec![(copy.seq, original.key, false)]);
            }
        }
        self.compare().await;
    }

    /// Changes rows manually, except the `locked` ones, or ends a pause and the limits, which would stop the shortcuts for long.
    pub(super) async fn disturb(&mut self, locked: &[i64]) {
        if self.rng.random_bool(0.3) {
            return self.change_manually(locked).await;
        }
        self.pause(false).await;
        self.set_limits(QueueLimits::default()).await;
    }

    /// Copies some rows of the first queue to the second, as fan-out does. Many of them already have their copy.
    pub(super) async fn fan_out(&mut self) {
        if !self.open.is_empty() {
            return;
        }
        let before = self.h.rows().await;
        let sources = before.iter().filter(|row| row.queue == QUEUES[0] && self.rng.random_bool(0.7));
        let (sources, copies): (Vec<_>, Vec<_>) =
            sources.take(MAX_COPIES).map(|row| (row, copy_of(row, QUEUES[1], None))).unzip();
        self.log_step(format!("fan-out of {:?}", Vec::from_iter(sources.iter().map(|row| row.seq))));
        let routing = self.relays[0].store.routing();
        routing.insert_copies(copies.clone()).await.expect("insert copies");
        let after = self.h.rows().await;
        let missing = sources
            .iter()
            .zip(&copies)
            .filter(|(_, copy)| before.iter().all(|row| row.id != copy.ids.by_event));
        let added = &after[before.len()..];
        assert_eq!(
            Vec::from_iter(added.iter().map(|row| (&row.key, row.id))),
            Vec::from_iter(missing.map(|(source, copy)| (&source.key, copy.ids.by_event)))
        );
        self.requests.reorder(added.iter().map(|row| &row.key));
        for row in added {
            // The copy of a unique job is a delayed row that is already due, so that it can be merged.
            let is_unique = row.key.starts_with(UNIQUE_PREFIX);
            assert_eq!(row.available, if is_unique { Available::Due } else { Available::Ready }, "{row:?}");
            self.model.commit(QUEUES[1], vec![(row.seq, row.key.clone(), is_unique)]);
            self.model.made_due(&[row.seq]);
        }
    }

    pub(super) async fn begin(&mut self) {
        if !self.h.concurrent_writers() || self.open.len() >= 2 {
            return;
        }
        let open = self.write_random_rows().await;
        self.open.push(open);
    }

    pub(super) async fn end_transaction(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let open = self.open.swap_remove(self.rng.random_range(0..self.open.len()));
        self.requests.reorder(open.rows.iter().map(|row| &row.aggregate_id));
        self.commit_or_roll_back(open, 0.2).await;
    }

    /// Picks one relay for each queue.
    pub(super) fn relay_per_queue(&mut self) -> [usize; 2] {
        let last = self.relays.len() - 1;
        [self.rng.random_range(0..last), last]
    }

    pub(super) async fn make_due(&mut self) {
        self.refill_bucket().await;
        let waiting = self.model.rows.iter().filter(|(_, entry)| entry.state == State::Waiting);
        let mut seqs: Vec<i64> = waiting.map(|(seq, _)| *seq).collect();
        let rng = &mut self.rng;
        seqs.retain(|_| rng.random_bool(0.6));
        if !seqs.is_empty() {
            self.make_these_due(&seqs).await;
        }
    }

    pub(super) async fn make_these_due(&mut self, seqs: &[i64]) {
        self.log_step(format!("due: {seqs:?}"));
        self.h.make_due(seqs).await;
        self.end_bursts(seqs).await;
        self.model.made_due(seqs);
    }

    pub(super) async fn pause(&mut self, paused: bool) {
        self.log_step(format!("paused: {paused}"));
        for queue in QUEUES {
            self.relays[0].store.set_paused(queue, paused).await.expect("pause");
        }
        self.paused = paused;
    }

    pub(super) async fn retry_or_discard(&mut self) {
        let retry = self.rng.random_bool(0.6);
        self.resolve_dead_letters(retry).await;
    }

    async fn resolve_dead_letters(&mut self, retry: bool) {
        self.log_step(format!("the operator {} all failed rows", if retry { "retries" } else { "discards" }));
        let store = &self.relays[0].store;
        let done = match retry {
            true => store.retry_failed(&Selection::All).await,
            false => store.discard_failed(&Selection::All).await,
        };
        assert_eq!(done.expect("retry or discard"), self.model.failed() as u64);
        let retried = self.model.rows.values().filter(|entry| retry && entry.state == State::Failed);
        self.requests.reorder(retried.map(|entry| &entry.key));
        self.model.resolve_dead_letters(retry);
    }

    pub(super) async fn compare(&mut self) {
        self.model.assert_same(&self.h.rows().await);
        self.h.assert_invariants().await;
        self.compare_ages().await;
    }

    /// Describes the stored rows and blocked keys, for a failure message.
    pub(super) fn dump(&self) -> impl Future<Output = String> {
        let h = &self.h;
        async { format!("{:#?} {:?}", h.rows().await, h.blocks().await) }
    }

    /// Sweeps the expired claims of both queues.
    pub(super) async fn sweep(&mut self) {
        let [relay, other] = self.relay_per_queue();
        self.log_step(format!("relay {relay} sweeps"));
        for swept in self.relays[relay].sweep().await.into_iter().chain(self.relays[other].sweep().await) {
            self.log_step(format!("swept {swept:?}"));
            self.model.swept(swept.token, swept.recovered, swept.failed.is_some());
        }
    }

    pub(super) async fn start_draining(&mut self) {
        self.log_step("draining the queues".to_owned());
        while !self.open.is_empty() {
            self.end_transaction().await;
        }
        self.pause(false).await;
        self.set_override(QueueLimits::default()).await;
        self.set_limits(QueueLimits::default()).await;
    }

    /// Returns whether the queues are drained. Otherwise resolves any dead letters for the next round.
    pub(super) async fn end_round(&mut self, round: u32) -> bool {
        assert!(round < 20, "the queues did not drain: {:?}", self.model.rows);
        if self.model.failed() > 0 {
            self.resolve_dead_letters(round.is_multiple_of(2)).await;
            return false;
        }
        self.model.rows.values().all(|entry| entry.state.is_done())
    }

    pub(super) async fn assert_drained(&mut self) {
        self.compare().await;
        assert_eq!(self.h.claims().await, [0; 0]);
        assert_eq!(self.h.blocks().await, []);
    }
}

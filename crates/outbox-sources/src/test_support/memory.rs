//! Sources and stores in memory. Each operation yields once, so that a schedule can interrupt the process after it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::sources::{Batch, ImportedEvent, RowKey, RowProgress, SourceState, SourceStore};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;

use crate::source::{
    Body, Contents, Extent, HeldRows, ReaderRow, Source, SourceError, SourceRow, UnmarkedRows,
};

pub(crate) const COPY_QUEUE: &str = "copies";

/// A rule that the source or the store undermines, as if the protocol lacked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A copy requires the store's token to be unchanged.
    FencedCopy,
    /// A row that has a record is not copied again.
    SkipRecordedRows,
    /// A mark without a record does not count as finished.
    DistrustMarks,
    /// Nothing is copied unless the highest mark has a record.
    HighestMark,
    /// Only a commit, which changes the token, removes records.
    ForgetInCommit,
    /// A sweep also reads the records, to find those of rows that have vanished.
    SweepRecords,
    /// A row also waits for the copies of its event.
    RecordCopies,
    /// Each read starts at the first unmarked row.
    NoCursor,
    /// A row stays until its event is finished.
    DeleteWhenFinished,
    /// Rows are read only if the tokens agree.
    Agreement,
    /// Marks change only if the tokens agree.
    FencedMarks,
    /// Each page of a reset shows the temporary token.
    TokenOnResetPages,
    /// A reset ends with another token.
    LastToken,
}

/// The source's rows, each with its ordering key.
#[derive(Clone, Default)]
pub(crate) struct Table {
    pub(crate) rows: BTreeMap<i64, char>,
    pub(crate) held: BTreeSet<i64>,
    pub(crate) token: i64,
    pub(crate) holder: Option<String>,
    /// The number of times that the lease has been granted.
    leases: i64,
}

#[derive(Clone, Default)]
pub(crate) struct StoreContents {
    states: BTreeMap<String, SourceState>,
    pub(crate) unfinished: Vec<ImportedEvent>,
    /// The events that each row waits for, by the source's name.
    pub(crate) records: BTreeMap<(String, RowKey), Vec<Uuid>>,
}

impl StoreContents {
    fn progress(&self, name: &str, row: RowKey) -> RowProgress {
        let is_unfinished = |id: &Uuid| self.unfinished.iter().any(|event| event.id == *id);
        RowProgress::of(self.records.get(&(name.to_owned(), row)).map(|ids| !ids.iter().any(is_unfinished)))
    }
}

pub(crate) struct World {
    rng: StdRng,
    /// The sources by name.
    pub(crate) primary: BTreeMap<&'static str, Table>,
    /// An earlier state of the sources, which answers half of the queries.
    pub(crate) replica: Option<BTreeMap<&'static str, Table>>,
    pub(crate) stores: [StoreContents; 2],
    pub(crate) removed: Vec<Rule>,
    /// Without [`Rule::LastToken`], the last token of each reset, by its temporary one.
    same_tokens: HashMap<i64, i64>,
    /// Whether the first statement of a turn or a drain fails, without waiting.
    pub(crate) is_unreachable: bool,
    /// Whether the stores reject every commit.
    pub(crate) is_store_read_only: bool,
    /// The process that seems to have an unexpired lease.
    pub(crate) leased_to: Option<String>,
    pub(crate) looks: usize,
    /// The size that every row reports.
    pub(crate) payload_bytes: usize,
    /// The probability that a sweep finds a row locked.
    pub(crate) lock_probability: f64,
}

impl World {
    pub(crate) fn new(names: &[&'static str], seed: u64, removed: &[Rule]) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            rng: StdRng::seed_from_u64(seed),
            primary: names.iter().map(|name| (*name, Table::default())).collect(),
            replica: None,
            stores: Default::default(),
            removed: removed.to_vec(),
            same_tokens: HashMap::new(),
            is_unreachable: false,
            is_store_read_only: false,
            leased_to: None,
            looks: 0,
            payload_bytes: 0,
            lock_probability: 0.0,
        }))
    }

    fn lacks(&self, rule: Rule) -> bool {
        self.removed.contains(&rule)
    }

    pub(crate) fn table(&mut self, name: &str) -> &mut Table {
        self.primary.get_mut(name).expect("the source exists")
    }

    /// Replaces an unfinished event by a copy for the queue [`COPY_QUEUE`].
    pub(crate) fn fan_out(&mut self, store: usize, original: ImportedEvent) {
        let (is_recorded, store) = (!self.lacks(Rule::RecordCopies), &mut self.stores[store]);
        let id = Uuid::from_u128(!original.id.as_u128());
        for ids in store.records.values_mut().filter(|ids| is_recorded && ids.contains(&original.id)) {
            ids.push(id);
        }
        if store.unfinished.iter().all(|event| event.id != id) {
            store.unfinished.push(ImportedEvent { id, queue: COPY_QUEUE.to_owned(), ..original });
        }
    }

    fn queried_table(&mut self, name: &str) -> Table {
        let mut table =
            self.replica.as_ref().filter(|_| self.rng.random()).unwrap_or(&self.primary)[name].clone();
        table.token = self.same_tokens.get(&table.token).copied().unwrap_or(table.token);
        table
    }
}

pub(crate) async fn pause() {
    let mut has_paused = false;
    std::future::poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_paused, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

async fn step<T>(world: &Mutex<World>, operation: impl FnOnce(&mut World) -> T) -> T {
    let result = operation(&mut world.lock());
    pause().await;
    result
}

fn key(seq: i64) -> RowKey {
    RowKey { seq, inserted_us: seq }
}

/// Half of the rows have an id of their own, which all tenants share. Some are large, and the store rejects those that have a type.
fn row(seq: i64, aggregate_id: char, payload_bytes: usize) -> SourceRow {
    SourceRow {
        payload_bytes,
        key: key(seq),
        id: (seq % 2 == 0).then(|| Uuid::from_u128(seq.unsigned_abs().into()).to_string().into_bytes()),
        aggregate_type: Some(b"Order".to_vec()),
        aggregate_id: Some(aggregate_id.to_string().into_bytes()),
        event_type: (seq % 11 == 0).then(|| b"rejected".to_vec()),
        body: (seq % 7 != 0).then(Body::default),
        ..SourceRow::default()
    }
}

/// One process's connection to the source. Leases expire at once, because no guarantee may depend on them.
pub(crate) struct MemorySource {
    world: Arc<Mutex<World>>,
    name: &'static str,
    store: usize,
    cursor: i64,
    reset_token: Option<i64>,
}

impl MemorySource {
    pub(crate) fn new(world: Arc<Mutex<World>>, name: &'static str, store: usize) -> Self {
        Self { world, name, store, cursor: 0, reset_token: None }
    }

    fn connect(&self) -> Result<(), SourceError> {
        if self.world.lock().is_unreachable { Err("connection refused".into()) } else { Ok(()) }
    }

    fn reported_token(&self, world: &mut World, token: i64) -> i64 {
        if let Some(reset_token) = self.reset_token.filter(|_| world.lacks(Rule::TokenOnResetPages)) {
            return reset_token;
        }
        match world.stores[self.store].states.get(self.name).copied() {
            Some(state) if world.lacks(Rule::Agreement) && token != state.token => {
                world.table(self.name).token = state.seen;
                state.seen
            }
            _ => token,
        }
    }

    fn advance_cursor(&mut self, rows: &[RowKey]) {
        if self.world.lock().lacks(Rule::NoCursor) {
            self.cursor = rows.iter().map(|row| row.seq).fold(self.cursor, i64::max);
        }
    }
}

#[async_trait]
impl Source for MemorySource {
    async fn look(&mut self) -> Result<Contents, SourceError> {
        self.connect()?;
        self.reset_token = None;
        self.world.lock().looks += 1;
        let table = step(&self.world, |world| world.queried_table(self.name)).await;
        Ok(match table.rows.len() {
            0 => Contents::Empty,
            count if count == table.held.len() => Contents::OnlyHeldRows,
            _ => Contents::UnmarkedRows,
        })
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        self.connect()?;
        let Table { rows, held, token, holder, leases } =
            step(&self.world, |world| world.queried_table(self.name)).await;
        let first_unmarked = rows.keys().copied().find(|seq| !held.contains(seq));
        let is_leased = holder.is_some() && holder == self.world.lock().leased_to;
        let reader = Some(ReaderRow { token, holder, lease_until: leases, is_leased });
        Ok(Extent { reader, first_unmarked, highest: rows.keys().copied().max() })
    }

    async fn insert_reader(&mut self) -> Result<(), SourceError> {
        unreachable!("a table in memory always has the reader's row")
    }

    async fn lease(
        &mut self,
        holder: &str,
        previous: Option<&str>,
        _: Duration,
    ) -> Result<bool, SourceError> {
        let update = |world: &mut World| {
            let table = world.table(self.name);
            let is_granted = table.holder.as_deref() == previous;
            if is_granted {
                (table.holder, table.leases) = (Some(holder.to_owned()), table.leases + 1);
            }
            is_granted
        };
        Ok(step(&self.world, update).await)
    }

    async fn release(&mut self, holder: &str) -> Result<(), SourceError> {
        self.world.lock().leased_to.take_if(|leased_to| leased_to == holder);
        Ok(())
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        let read = |world: &mut World| {
            let table = world.queried_table(self.name);
            let unmarked = table.rows.range(self.cursor + 1..).filter(|(seq, _)| !table.held.contains(seq));
            let rows: Vec<_> =
                unmarked.take(limit).map(|(seq, key)| row(*seq, *key, world.payload_bytes)).collect();
            let highest_held =
                table.held.last().copied().filter(|_| !world.lacks(Rule::HighestMark)).map(key);
            (!rows.is_empty()).then(|| UnmarkedRows {
                token: self.reported_token(world, table.token),
                highest_held,
                rows,
                is_flushed: false,
            })
        };
        Ok(step(&self.world, read).await)
    }

    async fn bodies(&mut self, rows: &[RowKey]) -> Result<HashMap<RowKey, Body>, SourceError> {
        let table = step(&self.world, |world| world.queried_table(self.name)).await;
        Ok(rows
            .iter()
            .filter(|row| table.rows.contains_key(&row.seq))
            .map(|row| (*row, Body::default()))
            .collect())
    }

    async fn held(&mut self, after: i64, limit: usize) -> Result<HeldRows, SourceError> {
        let read = |world: &mut World| {
            let Table { held, token, .. } = world.queried_table(self.name);
            let rows = held.range(after + 1..).take(limit).copied().map(key).collect();
            HeldRows {
                token: self.reported_token(world, token),
                highest: held.last().copied(),
                rows,
                invalid: Vec::new(),
            }
        };
        Ok(step(&self.world, read).await)
    }

    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        token: i64,
    ) -> Result<bool, SourceError> {
        self.advance_cursor(rows);
        let update = |world: &mut World| {
            let (is_fenced, table) = (!world.lacks(Rule::FencedMarks), world.table(self.name));
            let existing: Vec<_> =
                rows.iter().map(|row| row.seq).filter(|seq| table.rows.contains_key(seq)).collect();
            let agrees = [seen, token].contains(&table.token);
            if existing.is_empty() || is_fenced && !agrees {
                return false;
            }
            table.token = if agrees { token } else { table.token };
            table.held.retain(|seq| !existing.contains(seq));
            table.held.extend(existing.iter().filter(|_| is_held));
            true
        };
        Ok(step(&self.world, update).await)
    }

    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError> {
        let ends_reset = self.reset_token == Some(seen);
        let update = |world: &mut World| {
            let table = world.table(self.name);
            let is_allowed = table.token == seen && table.holder.as_deref() == Some(holder);
            if is_allowed {
                world.table(self.name).token = token;
                if ends_reset && world.lacks(Rule::LastToken) {
                    world.same_tokens.insert(seen, token);
                }
            }
            is_allowed
        };
        let is_set = step(&self.world, update).await;
        self.reset_token = (is_set && !ends_reset).then_some(token);
        Ok(is_set)
    }

    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError> {
        let is_unlocked = |world: &mut World| !world.rng.random_bool(world.lock_probability);
        Ok(step(&self.world, |world| rows.iter().copied().filter(|_| is_unlocked(world)).collect()).await)
    }

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError> {
        self.advance_cursor(rows);
        let delete = |world: &mut World| {
            for row in rows {
                world.table(self.name).rows.remove(&row.seq);
                world.table(self.name).held.remove(&row.seq);
                if world.lacks(Rule::ForgetInCommit) {
                    world.stores[self.store].records.remove(&(self.name.to_owned(), *row));
                }
            }
        };
        step(&self.world, delete).await;
        Ok(())
    }
}

/// One process's connection to a store, which deletes each event when it is delivered.
pub(crate) struct MemoryStore {
    pub(crate) world: Arc<Mutex<World>>,
    pub(crate) index: usize,
}

#[async_trait]
impl SourceStore for MemoryStore {
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError> {
        Ok(step(&self.world, |world| world.stores[self.index].states.get(name).copied()).await)
    }

    async fn records(&self, name: &str, after: i64, limit: usize) -> Result<Vec<RowKey>, StoreError> {
        let read = |world: &mut World| {
            let records =
                world.stores[self.index].records.iter().filter(|_| !world.lacks(Rule::SweepRecords));
            let records = records.filter(|((source, row), _)| source == name && row.seq > after);
            records.flat_map(|((_, row), ids)| ids.iter().map(|_| *row)).take(limit).collect()
        };
        Ok(step(&self.world, read).await)
    }

    async fn progress(&self, name: &str, rows: &[RowKey]) -> Result<Vec<RowProgress>, StoreError> {
        let read = |world: &mut World| {
            let store = &world.stores[self.index];
            let progress = |row: &RowKey| match store.progress(name, *row) {
                RowProgress::Unrecorded if world.lacks(Rule::DistrustMarks) => RowProgress::Finished,
                RowProgress::Waiting if world.lacks(Rule::DeleteWhenFinished) => RowProgress::Finished,
                progress => progress,
            };
            rows.iter().map(progress).collect()
        };
        Ok(step(&self.world, read).await)
    }

    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: SourceState,
        batch: Batch,
    ) -> Result<bool, StoreError> {
        let write = |world: &mut World| {
            if world.is_store_read_only {
                return Err(StoreError::Unavailable("the store is read-only".into()));
            }
            let [is_fenced, skips] =
                [Rule::FencedCopy, Rule::SkipRecordedRows].map(|rule| !world.lacks(rule));
            let store = &mut world.stores[self.index];
            if is_fenced && store.states.get(name).map(|state| state.token) != token {
                return Ok(false);
            }
            if batch.events.iter().any(|event| event.event_type.is_some()) {
                return Err(StoreError::Failed("a trigger has rejected the row".into()));
            }
            for event in batch.events {
                if skips && store.progress(name, event.row) != RowProgress::Unrecorded {
                    continue;
                }
                store.records.entry((name.to_owned(), event.row)).or_default().push(event.id);
                if store.unfinished.iter().all(|existing| existing.id != event.id) {
                    store.unfinished.push(event);
                }
            }
            for row in batch.deleted {
                store.records.remove(&(name.to_owned(), row));
            }
            store.states.insert(name.to_owned(), next);
            Ok(true)
        };
        step(&self.world, write).await
    }
}

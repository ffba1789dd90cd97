//! Sources and stores in memory. Each operation yields once, so that a schedule can interrupt the process after it.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::sources::{ImportedEvent, SourceState, SourceStore};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use uuid::Uuid;

use crate::source::{
    Body, Contents, Extent, HeldRows, Lease, RowIdentity, RowKey, Source, SourceError, SourceRow,
    UnmarkedRows,
};

/// A rule that the source or the store undermines, as if the protocol lacked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A copy requires the store's token to be unchanged.
    FencedCopy,
    /// The store records its latest batch.
    BatchRecord,
    /// Each read starts at the first unmarked row.
    NoCursor,
    /// A row stays until its event is finished.
    DeleteWhenFinished,
    /// Rows are read only if the tokens agree.
    Agreement,
    /// Marks change only if the tokens agree.
    FencedMarks,
    /// The store reads its token together with the unfinished events.
    TokenInSnapshot,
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
    token: i64,
    holder: String,
}

#[derive(Clone, Default)]
pub(crate) struct StoreContents {
    states: BTreeMap<String, SourceState>,
    pub(crate) unfinished: Vec<ImportedEvent>,
}

pub(crate) struct World {
    rng: StdRng,
    /// The sources by name.
    pub(crate) primary: BTreeMap<&'static str, Table>,
    /// An earlier state of the sources, which answers half of the queries.
    pub(crate) replica: Option<BTreeMap<&'static str, Table>>,
    pub(crate) stores: [StoreContents; 2],
    pub(crate) removed: Option<Rule>,
    /// Without [`Rule::LastToken`], the last token of each reset, by its temporary one.
    same_tokens: HashMap<i64, i64>,
    /// Whether the first statement of a turn or a drain fails, without waiting.
    pub(crate) is_unreachable: bool,
    pub(crate) looks: usize,
    /// The size that every row reports.
    pub(crate) payload_bytes: usize,
    /// The probability that a sweep finds a row locked.
    pub(crate) lock_probability: f64,
}

impl World {
    pub(crate) fn new(names: &[&'static str], seed: u64, removed: Option<Rule>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            rng: StdRng::seed_from_u64(seed),
            primary: names.iter().map(|name| (*name, Table::default())).collect(),
            replica: None,
            stores: Default::default(),
            removed,
            same_tokens: HashMap::new(),
            is_unreachable: false,
            looks: 0,
            payload_bytes: 0,
            lock_probability: 0.0,
        }))
    }

    fn lacks(&self, rule: Rule) -> bool {
        self.removed == Some(rule)
    }

    pub(crate) fn table(&mut self, name: &str) -> &mut Table {
        self.primary.get_mut(name).expect("the source exists")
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

/// Half of the rows have an id of their own. All tenants use the same ones. A row's time equals its `seq`, so that its event shows the `seq` too.
fn identity(seq: i64) -> RowIdentity {
    let id = (seq % 2 == 0).then(|| Uuid::from_u128(seq.unsigned_abs().into()).to_string().into_bytes());
    RowIdentity { key: RowKey { seq, inserted_us: seq }, id, ..RowIdentity::default() }
}

/// Some rows are large, and the store rejects those that have a type.
fn row(seq: i64, key: char, payload_bytes: usize) -> SourceRow {
    SourceRow {
        payload_bytes,
        identity: identity(seq),
        aggregate_type: Some(b"Order".to_vec()),
        aggregate_id: Some(key.to_string().into_bytes()),
        event_type: (seq % 11 == 0).then(|| b"rejected".to_vec()),
        body: (seq % 7 != 0).then(Body::default),
        ..SourceRow::default()
    }
}

/// One process's connection to the source. It always grants the lease, because no guarantee may depend on that.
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
        match world.stores[self.store].states.get(self.name).cloned() {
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
        let Table { rows, held, token, .. } = step(&self.world, |world| world.queried_table(self.name)).await;
        let first_unmarked = rows.keys().copied().find(|seq| !held.contains(seq));
        Ok(Extent { token, first_unmarked, highest: rows.keys().copied().max() })
    }

    async fn lease(&mut self, holder: &str, _: Duration) -> Result<Lease, SourceError> {
        step(&self.world, |world| holder.clone_into(&mut world.table(self.name).holder)).await;
        Ok(Lease::Granted)
    }

    async fn release(&mut self, _: &str) -> Result<(), SourceError> {
        Ok(())
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        let read = |world: &mut World| {
            let table = world.queried_table(self.name);
            let unmarked = table.rows.range(self.cursor + 1..).filter(|(seq, _)| !table.held.contains(seq));
            let rows: Vec<_> =
                unmarked.take(limit).map(|(seq, key)| row(*seq, *key, world.payload_bytes)).collect();
            (!rows.is_empty()).then(|| UnmarkedRows { token: self.reported_token(world, table.token), rows })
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
            let rows = held.range(after + 1..).take(limit).copied().map(identity).collect();
            HeldRows { token: self.reported_token(world, token), highest: held.last().copied(), rows }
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
            let is_allowed = world.table(self.name).token == seen && world.table(self.name).holder == holder;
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

impl MemoryStore {
    fn token(&self, world: &World, name: &str) -> Option<i64> {
        world.stores[self.index].states.get(name).map(|state| state.token)
    }
}

#[async_trait]
impl SourceStore for MemoryStore {
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError> {
        let read = |world: &mut World| {
            let state = world.stores[self.index].states.get(name).cloned()?;
            Some(if world.lacks(Rule::BatchRecord) {
                SourceState { batch: "[]".to_owned(), ..state }
            } else {
                state
            })
        };
        Ok(step(&self.world, read).await)
    }

    async fn unfinished(
        &self,
        name: &str,
        token: i64,
        ids: Vec<Uuid>,
    ) -> Result<Option<HashSet<Uuid>>, StoreError> {
        let read = |world: &mut World| {
            let events =
                world.stores[self.index].unfinished.iter().filter(|_| !world.lacks(Rule::DeleteWhenFinished));
            let is_current = self.token(world, name) == Some(token) || world.lacks(Rule::TokenInSnapshot);
            is_current.then(|| events.map(|event| event.id).filter(|id| ids.contains(id)).collect())
        };
        Ok(step(&self.world, read).await)
    }

    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: &SourceState,
        _: i64,
        mut events: Vec<ImportedEvent>,
    ) -> Result<bool, StoreError> {
        let write = |world: &mut World| {
            if self.token(world, name) != token && !world.lacks(Rule::FencedCopy) {
                return Ok(false);
            }
            if events.iter().any(|event| event.event_type.is_some()) {
                return Err(StoreError::Failed("a trigger has rejected the row".into()));
            }
            let store = &mut world.stores[self.index];
            events.retain(|event| store.unfinished.iter().all(|existing| existing.id != event.id));
            store.unfinished.extend(events);
            store.states.insert(name.to_owned(), next.clone());
            Ok(true)
        };
        step(&self.world, write).await
    }
}

//! Repeats each operation of a source in memory on a SQLite file, and checks that both give the same result.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::sources::RowKey;
use parking_lot::Mutex;
use rusqlite::Connection;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::memory::MemorySource;
use crate::source::{Body, Contents, Extent, HeldRows, Source, SourceError, UnmarkedRows};
use crate::sqlite::{SqliteSource, schema};

pub(crate) struct Mirror {
    directory: TempDir,
    runtime: Runtime,
    /// The application's connections.
    connections: Mutex<HashMap<&'static str, Connection>>,
}

impl Mirror {
    pub(crate) fn new(names: &[&'static str]) -> Arc<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let mirror = Self { directory: TempDir::new().unwrap(), runtime, connections: Mutex::default() };
        for name in names {
            let connection = Connection::open(mirror.path(name)).unwrap();
            connection.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF").unwrap();
            schema::migrate(&connection).unwrap();
            mirror.connections.lock().insert(name, connection);
        }
        Arc::new(mirror)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn insert(&self, name: &str, seq: i64) {
        let sql = "INSERT INTO outbox_tasks (seq, inserted_us, aggregate_type, aggregate_id) VALUES (?1, ?1, '', '')";
        self.connections.lock()[name].execute(sql, [seq]).unwrap();
    }

    pub(crate) fn source(self: &Arc<Self>, name: &str, memory: MemorySource) -> Box<dyn Source> {
        Box::new(MirroredSource {
            mirror: Arc::clone(self),
            path: self.path(name),
            file: SqliteSource::new(self.path(name)),
            memory,
        })
    }
}

struct MirroredSource {
    mirror: Arc<Mirror>,
    path: PathBuf,
    file: SqliteSource,
    memory: MemorySource,
}

/// Calls the method of both sources without a pause in between, and compares `summary` of their results.
macro_rules! both {
    ($self:ident.$method:ident($($argument:expr),*), $summary:expr) => {{
        let of_file = $self.mirror.runtime.block_on($self.file.$method($($argument),*))?;
        let of_memory = $self.memory.$method($($argument),*).await?;
        assert_eq!($summary(&of_file), $summary(&of_memory), stringify!($method));
        Ok(of_memory)
    }};
    ($self:ident.$method:ident($($argument:expr),*)) => {
        both!($self.$method($($argument),*), Clone::clone)
    };
}

#[async_trait]
impl Source for MirroredSource {
    async fn look(&mut self) -> Result<Contents, SourceError> {
        // A fingerprint may delay a row, depending on the file system's clock.
        self.file = SqliteSource::new(self.path.clone());
        both!(self.look())
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        both!(self.extent(), |extent: &Extent| {
            (
                extent.reader.clone().map(|reader| (reader.token, reader.holder)),
                extent.first_unmarked,
                extent.highest,
            )
        })
    }

    async fn insert_reader(&mut self) -> Result<(), SourceError> {
        both!(self.insert_reader())
    }

    /// The lease ends at once, as in memory.
    async fn lease(
        &mut self,
        holder: &str,
        previous: Option<&str>,
        _: Duration,
    ) -> Result<bool, SourceError> {
        both!(self.lease(holder, previous, Duration::ZERO))
    }

    async fn release(&mut self, holder: &str) -> Result<(), SourceError> {
        self.memory.release(holder).await
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        let summary = |page: &UnmarkedRows| {
            (page.token, page.highest_held, Vec::from_iter(page.rows.iter().map(|row| row.key)))
        };
        both!(self.unmarked(limit), |page: &Option<_>| page.as_ref().map(summary))
    }

    async fn bodies(&mut self, rows: &[RowKey]) -> Result<HashMap<RowKey, Body>, SourceError> {
        both!(self.bodies(rows), |bodies: &HashMap<_, _>| Vec::from_iter(
            rows.iter().map(|key| bodies.contains_key(key))
        ))
    }

    async fn held(&mut self, after: i64, limit: usize) -> Result<HeldRows, SourceError> {
        both!(self.held(after, limit))
    }

    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        token: i64,
    ) -> Result<bool, SourceError> {
        both!(self.set_held(rows, is_held, seen, token))
    }

    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError> {
        both!(self.set_token(holder, seen, token))
    }

    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError> {
        self.memory.unlocked(rows).await
    }

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError> {
        self.mirror.runtime.block_on(self.file.delete(rows))?;
        self.memory.delete(rows).await
    }
}

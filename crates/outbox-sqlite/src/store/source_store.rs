//! Implements [`SourceStore`] for SQLite.

use std::path::Path;

use async_trait::async_trait;
use outbox_store::sources::{Batch, ImportedEvent, RowKey, RowProgress, SourceState, SourceStore};
use outbox_store::{Payload, StoreError};
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, params, params_from_iter};

use super::SqliteStore;
use crate::admin::seq_counter;
use crate::error::Error;
use crate::rows::{self, milliseconds, query_all};

/// Each statement journals the pages that it changes, which makes single rows slow.
const EVENTS_PER_STATEMENT: usize = 20;

/// A backlog must not fill the disk, because delivering it needs space too.
const MIN_FREE_MIB: u64 = 64;

/// Each statement about records copies the source's name with `|| ''`. rusqlite binds an empty name as a dangling pointer, with which
/// glibc's `memcmp` is many times slower on processors with AVX-512.
const RECORDS_OF_ROW: &str = "source = ?1 || '' AND seq = ?2 AND inserted_us = ?3";

#[async_trait]
impl SourceStore for SqliteStore {
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError> {
        let name = name.to_owned();
        self.read(move |conn| state(conn, &name)).await
    }

    async fn records(&self, name: &str, after: i64, limit: usize) -> Result<Vec<RowKey>, StoreError> {
        let (sql, name) = (include_str!("../sql/sources/source_records.sql"), name.to_owned());
        self.read(move |conn| {
            query_all(conn, sql, params![name, after, limit], |row| {
                Ok(RowKey { seq: row.get("seq")?, inserted_us: row.get("inserted_us")? })
            })
        })
        .await
    }

    async fn progress(&self, name: &str, rows: &[RowKey]) -> Result<Vec<RowProgress>, StoreError> {
        let (name, rows) = (name.to_owned(), rows.to_vec());
        self.read(move |conn| {
            let mut statement = conn.prepare_cached(include_str!("../sql/sources/source_progress.sql"))?;
            let progress = |key: &RowKey| {
                statement
                    .query_row(params![name, key.seq, key.inserted_us], |row| row.get(0))
                    .map(RowProgress::of)
            };
            Ok(rows.iter().map(progress).collect::<Result<_, _>>()?)
        })
        .await
    }

    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: SourceState,
        batch: Batch,
    ) -> Result<bool, StoreError> {
        let (name, path) = (name.to_owned(), self.shared.options.path.clone());
        self.write(move |conn| {
            if state(conn, &name)?.map(|state| state.token) != token {
                return Ok(false);
            }
            if !batch.events.is_empty() {
                require_space(conn, &path)?;
            }
            conn.prepare_cached(
                "REPLACE INTO outbox_sources (name, token, seen, batch) VALUES (?1, ?2, ?3, '[]')",
            )?
            .execute(params![name, next.token, next.seen])?;
            conn.prepare_cached(include_str!("../sql/sources/source_fan_out.sql"))?
                .execute([batch.follows_other_store])?;
            seq_counter::raise(conn, batch.min_seq())?;
            insert(conn, &record(conn, &name, batch.events)?)?;
            let mut forget =
                conn.prepare_cached(&format!("DELETE FROM outbox_source_rows WHERE {RECORDS_OF_ROW}"))?;
            for row in batch.deleted {
                forget.execute(params![name, row.seq, row.inserted_us])?;
            }
            Ok(true)
        })
        .await
    }
}

fn state(conn: &Connection, name: &str) -> Result<Option<SourceState>, Error> {
    let sql = "SELECT token, seen FROM outbox_sources WHERE name = ?1";
    let states = query_all(conn, sql, [name], |row| {
        Ok(SourceState { token: row.get("token")?, seen: row.get("seen")? })
    });
    Ok(states?.pop())
}

/// Records the rows that have no record yet, and returns their events.
fn record(conn: &Connection, name: &str, events: Vec<ImportedEvent>) -> Result<Vec<ImportedEvent>, Error> {
    let mut find =
        conn.prepare_cached(&format!("SELECT 1 FROM outbox_source_rows WHERE {RECORDS_OF_ROW}"))?;
    let mut insert = conn.prepare_cached(
        "INSERT INTO outbox_source_rows (source, seq, inserted_us, event_id) VALUES (?1 || '', ?2, ?3, ?4)",
    )?;
    let mut recorded = Vec::with_capacity(events.len());
    for event in events {
        let RowKey { seq, inserted_us } = event.row;
        if !find.exists(params![name, seq, inserted_us])? {
            insert.execute(params![name, seq, inserted_us, event.id.to_string()])?;
            recorded.push(event);
        }
    }
    Ok(recorded)
}

fn insert(conn: &Connection, events: &[ImportedEvent]) -> Result<(), Error> {
    let now = rows::now(conn)?;
    // Using only two sizes keeps the statements from filling the cache.
    let (chunks, rest) = events.as_chunks::<EVENTS_PER_STATEMENT>();
    for chunk in chunks.iter().map(|chunk| &chunk[..]).chain(rest.chunks(1)) {
        let rows = vec!["(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"; chunk.len()].join(", ");
        let sql = include_str!("../sql/sources/source_events_insert.sql").replace("{rows}", &rows);
        conn.prepare_cached(&sql)?
            .execute(params_from_iter(chunk.iter().flat_map(|event| columns(event, now))))?;
    }
    Ok(())
}

fn columns(event: &ImportedEvent, now: i64) -> [ToSqlOutput<'_>; 13] {
    let owned = |value: Option<i64>| ToSqlOutput::Owned(value.into());
    [
        event.id.to_string().into(),
        event.queue.as_str().into(),
        event.aggregate_type.as_str().into(),
        event.aggregate_id.as_str().into(),
        ToSqlOutput::Borrowed(event.event_type.as_deref().into()),
        ToSqlOutput::Borrowed(match &event.payload {
            Payload::Json(text) | Payload::Text(text) => ValueRef::Text(text),
            Payload::Binary(bytes) => ValueRef::Blob(bytes),
            Payload::Tombstone => ValueRef::Null,
        }),
        ToSqlOutput::Borrowed(event.content_type.as_deref().into()),
        event.headers.as_str().into(),
        ToSqlOutput::Borrowed(event.destination.as_deref().into()),
        owned(event.max_retries.map(i64::from)),
        event.priority.into(),
        now.min(event.created_us / 1000).into(),
        owned(event.due_in.map(|wait| now + milliseconds(wait))),
    ]
}

/// Fails if the disk and the file's free pages together have little room left.
fn require_space(conn: &Connection, path: &Path) -> Result<(), Error> {
    // Some file systems do not report their size.
    let Some(disk) = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0) else { return Ok(()) };
    let on_disk = disk.f_bavail.saturating_mul(disk.f_frsize) >> 20;
    if on_disk >= MIN_FREE_MIB {
        return Ok(());
    }
    let sql = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size";
    let free = on_disk + (conn.query_row(sql, [], |row| row.get::<_, u64>(0))? >> 20);
    if free >= MIN_FREE_MIB {
        return Ok(());
    }
    Err(Error::unfit(format!(
        "the disk of {} has {free} MiB free, and copying needs {MIN_FREE_MIB} MiB: enlarge the disk, or shorten the queues' keep_for",
        path.display()
    )))
}

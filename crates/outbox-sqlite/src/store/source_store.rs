//! Implements [`SourceStore`] for SQLite.

use std::collections::HashSet;
use std::path::Path;

use async_trait::async_trait;
use outbox_store::sources::{ImportedEvent, SourceState, SourceStore};
use outbox_store::{Payload, StoreError};
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, OptionalExtension, params, params_from_iter};
use serde_json::json;
use uuid::Uuid;

use super::SqliteStore;
use crate::admin::seq_counter;
use crate::error::Error;
use crate::rows::{self, milliseconds, query_all};

/// Each statement journals the pages that it changes, which makes single rows slow.
const EVENTS_PER_STATEMENT: usize = 20;

/// A backlog must not fill the disk, because delivering it needs space too.
const MIN_FREE_MIB: u64 = 64;

#[async_trait]
impl SourceStore for SqliteStore {
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError> {
        let name = name.to_owned();
        self.read(move |conn| {
            let sql = "SELECT token, seen, batch FROM outbox_sources WHERE name = ?1";
            let states = query_all(conn, sql, [name], |row| {
                Ok(SourceState { token: row.get("token")?, seen: row.get("seen")?, batch: row.get("batch")? })
            });
            Ok(states?.pop())
        })
        .await
    }

    async fn unfinished(
        &self,
        name: &str,
        token: i64,
        ids: Vec<Uuid>,
    ) -> Result<Option<HashSet<Uuid>>, StoreError> {
        let name = name.to_owned();
        self.read(move |conn| {
            if current_token(conn, &name)? != Some(token) {
                return Ok(None);
            }
            let sql = include_str!("../sql/sources/source_unfinished.sql");
            let positions: Vec<usize> =
                query_all(conn, sql, [json!(ids).to_string()], |row| Ok(row.get("key")?))?;
            Ok(Some(positions.into_iter().map(|position| ids[position]).collect()))
        })
        .await
    }

    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: &SourceState,
        min_seq: i64,
        events: Vec<ImportedEvent>,
    ) -> Result<bool, StoreError> {
        let (name, next, path) = (name.to_owned(), next.clone(), self.shared.options.path.clone());
        self.write(move |conn| {
            if current_token(conn, &name)? != token {
                return Ok(false);
            }
            if !events.is_empty() {
                require_space(conn, &path)?;
            }
            conn.prepare_cached(
                "REPLACE INTO outbox_sources (name, token, seen, batch) VALUES (?1, ?2, ?3, ?4)",
            )?
            .execute(params![name, next.token, next.seen, next.batch])?;
            seq_counter::raise(conn, min_seq)?;
            insert(conn, &events)?;
            Ok(true)
        })
        .await
    }
}

fn current_token(conn: &Connection, name: &str) -> Result<Option<i64>, Error> {
    let mut statement = conn.prepare_cached("SELECT token FROM outbox_sources WHERE name = ?1")?;
    Ok(statement.query_row([name], |row| row.get("token")).optional()?)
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

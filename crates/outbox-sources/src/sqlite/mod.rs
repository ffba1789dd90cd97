//! Implements a source on a SQLite file. Each operation opens the file, runs a short transaction, and closes it.

mod directory;
mod file;
mod fingerprint;
mod row;
pub(crate) mod schema;

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outbox_store::SchemaState;
use outbox_store::sources::RowKey;
use rusqlite::{Connection, named_params, params};

pub(crate) use self::directory::Directory;
use self::file::{FileId, OpenFile, unblock, with_file};
use self::fingerprint::Fingerprint;
use self::row::query;
use crate::database::{Inspection, Location, SourceDatabase};
use crate::row::{MAX_INLINE_BYTES, Row};
use crate::schema::{absent, not_migrated};
use crate::source::{Body, Contents, Extent, HeldRows, Source, SourceError, UnmarkedRows};

/// Changing many large rows takes several transactions of this length, with pauses of the same length for the application's writes.
const MAX_WRITE_TIME: Duration = Duration::from_millis(50);

const SELECTED_ROW: &str = "seq = ?1 AND inserted_us = ?2";

pub(crate) struct SqliteSource {
    path: PathBuf,
    /// The result of the last look, which holds while the file is unchanged.
    last_look: Option<(Fingerprint, Contents)>,
}

impl SqliteSource {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, last_look: None }
    }

    async fn open<T: Send + 'static>(
        &mut self,
        operation: impl FnOnce(&mut OpenFile) -> Result<T, SourceError> + Send + 'static,
    ) -> Result<T, SourceError> {
        self.last_look = None;
        let path = self.path.clone();
        unblock(move || with_file(&path, operation)).await
    }

    async fn read<T: Send + 'static>(
        &mut self,
        queries: impl FnOnce(&Connection) -> Result<T, SourceError> + Send + 'static,
    ) -> Result<T, SourceError> {
        self.open(|file| file.read(checked(queries))).await
    }

    async fn write<T: Send + 'static>(
        &mut self,
        statements: impl FnOnce(&Connection) -> Result<T, SourceError> + Send + 'static,
    ) -> Result<T, SourceError> {
        self.open(|file| file.write(checked(statements))).await
    }
}

/// Checks the tables first, because the file may have been replaced since the last operation.
fn checked<T>(
    statements: impl FnOnce(&Connection) -> Result<T, SourceError>,
) -> impl FnOnce(&Connection) -> Result<T, SourceError> {
    |connection| schema::require_usable(connection).and_then(|()| statements(connection))
}

fn token(connection: &Connection) -> Result<i64, SourceError> {
    query(connection, "SELECT token FROM outbox_reader", [], |row| row.integer("token"))?
        .pop()
        .ok_or_else(not_migrated)
}

fn highest_held(connection: &Connection) -> Result<Option<RowKey>, SourceError> {
    let sql = "SELECT seq, inserted_us FROM outbox_tasks WHERE held = 1 ORDER BY seq DESC LIMIT 1";
    Ok(query(connection, sql, [], |row| row.key())?.pop())
}

/// Runs a statement for each of the first rows until `max_time` has passed, and removes them. Returns how many it has changed.
fn change_rows(
    connection: &Connection,
    sql: &str,
    rows: &mut Vec<RowKey>,
    max_time: Duration,
) -> Result<usize, SourceError> {
    let mut statement = connection.prepare(&format!("{sql} WHERE {SELECTED_ROW}"))?;
    let (started, mut done, mut changed) = (Instant::now(), 0, 0);
    while done < rows.len() && (done == 0 || started.elapsed() < max_time) {
        changed += statement.execute([rows[done].seq, rows[done].inserted_us])?;
        done += 1;
    }
    rows.drain(..done);
    Ok(changed)
}

#[async_trait]
impl Source for SqliteSource {
    async fn look(&mut self) -> Result<Contents, SourceError> {
        if let Some((fingerprint, contents)) = &self.last_look
            && fingerprint.is_current()
        {
            return Ok(*contents);
        }
        let fingerprint = Fingerprint::take(&self.path);
        let sql = "SELECT held > 0 AS is_held FROM outbox_tasks ORDER BY held LIMIT 1";
        let contents = match self
            .read(|connection| query(connection, sql, [], |row| row.integer("is_held")))
            .await?
            .pop()
        {
            None => Contents::Empty,
            Some(0) => Contents::UnmarkedRows,
            Some(_) => Contents::OnlyHeldRows,
        };
        self.last_look = fingerprint.map(|fingerprint| (fingerprint, contents));
        Ok(contents)
    }

    async fn extent(&mut self) -> Result<Extent, SourceError> {
        let sql = include_str!("sql/extent.sql");
        self.read(|connection| query(connection, sql, [], |row| row.extent()))
            .await?
            .pop()
            .ok_or_else(not_migrated)
    }

    async fn insert_reader(&mut self) -> Result<(), SourceError> {
        self.write(|connection| Ok(connection.execute_batch(include_str!("sql/insert_reader.sql"))?)).await
    }

    async fn lease(
        &mut self,
        holder: &str,
        previous: Option<&str>,
        duration: Duration,
    ) -> Result<bool, SourceError> {
        let (holder, previous, seconds) =
            (holder.to_owned(), previous.map(str::to_owned), duration.as_secs());
        self.open(move |file| {
            let is_recent = |connection: &Connection| {
                let parameters = named_params! { ":holder": holder, ":seconds": seconds };
                Ok(connection.prepare(include_str!("sql/recent_lease.sql"))?.exists(parameters)?)
            };
            let take = |connection: &Connection| {
                let parameters =
                    named_params! { ":holder": holder, ":previous": previous, ":seconds": seconds };
                Ok(connection.execute(include_str!("sql/lease.sql"), parameters)? > 0)
            };
            // Most calls need no write, which could make a transaction of the application fail or wait.
            let is_granted = file.read(checked(is_recent))? || file.write(checked(take))?;
            if is_granted {
                file.flush()?;
            }
            Ok(is_granted)
        })
        .await
    }

    async fn release(&mut self, holder: &str) -> Result<(), SourceError> {
        let (sql, holder) = ("UPDATE outbox_reader SET lease_until = 0 WHERE holder = ?1", holder.to_owned());
        self.write(|connection| Ok(connection.execute(sql, [holder])?)).await.map(drop)
    }

    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError> {
        self.read(move |connection| {
            let parameters = named_params! { ":limit": limit, ":max_bytes": MAX_INLINE_BYTES };
            let rows =
                query(connection, include_str!("sql/unmarked.sql"), parameters, |row| row.source_row())?;
            if rows.is_empty() {
                return Ok(None);
            }
            Ok(Some(UnmarkedRows {
                token: token(connection)?,
                highest_held: highest_held(connection)?,
                rows,
                is_flushed: false,
            }))
        })
        .await
    }

    async fn bodies(&mut self, rows: &[RowKey]) -> Result<HashMap<RowKey, Body>, SourceError> {
        let (sql, keys) =
            (format!("SELECT headers, payload FROM outbox_tasks WHERE {SELECTED_ROW}"), rows.to_vec());
        self.read(move |connection| {
            let mut bodies = HashMap::new();
            for key in keys {
                bodies.extend(query(connection, &sql, [key.seq, key.inserted_us], |row| {
                    Ok((key, row.body()?))
                })?);
            }
            Ok(bodies)
        })
        .await
    }

    async fn held(&mut self, after: i64, limit: usize) -> Result<HeldRows, SourceError> {
        self.read(move |connection| {
            let parameters = named_params! { ":after": after, ":limit": limit };
            Ok(HeldRows {
                token: token(connection)?,
                highest: highest_held(connection)?.map(|row| row.seq),
                rows: query(connection, include_str!("sql/held.sql"), parameters, |row| row.key())?,
                invalid: query(connection, include_str!("sql/invalid_marks.sql"), [limit], |row| row.key())?,
            })
        })
        .await
    }

    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        next: i64,
    ) -> Result<bool, SourceError> {
        // A batch must be marked as a whole, but its size is limited.
        let max_time = if is_held { Duration::MAX } else { MAX_WRITE_TIME };
        let mut remaining = rows.to_vec();
        loop {
            let update_some = move |connection: &Connection| {
                let sql = format!("UPDATE outbox_tasks SET held = {is_held}");
                let is_set = [seen, next].contains(&token(connection)?)
                    && change_rows(connection, &sql, &mut remaining, max_time)? > 0
                    && connection.execute("UPDATE outbox_reader SET token = ?1", [next])? > 0;
                Ok((is_set, remaining))
            };
            match self.write(update_some).await? {
                (true, rest) if !rest.is_empty() => remaining = rest,
                (is_set, _) => return Ok(is_set),
            }
            tokio::time::sleep(MAX_WRITE_TIME).await;
        }
    }

    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError> {
        let (sql, holder) =
            ("UPDATE outbox_reader SET token = ?1 WHERE token = ?2 AND holder = ?3", holder.to_owned());
        self.write(move |connection| Ok(connection.execute(sql, params![token, seen, holder])? > 0)).await
    }

    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError> {
        Ok(rows.to_vec())
    }

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError> {
        let mut remaining = rows.to_vec();
        loop {
            let delete_some = move |connection: &Connection| {
                change_rows(connection, "DELETE FROM outbox_tasks", &mut remaining, MAX_WRITE_TIME)
                    .map(|_| remaining)
            };
            remaining = self.write(delete_some).await?;
            if remaining.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(MAX_WRITE_TIME).await;
        }
    }
}

#[async_trait]
impl SourceDatabase for SqliteSource {
    async fn schema_state(&mut self) -> Result<SchemaState, SourceError> {
        self.open(|file| file.read(schema::state)).await
    }

    async fn locate(&mut self) -> Result<Location, SourceError> {
        let has_table = self.open(|file| file.read(|file| schema::has_table(file, "outbox_tasks"))).await?;
        FileId::at(&self.path).filter(|_| has_table).map(Location::from).ok_or_else(absent)
    }

    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError> {
        // A file that needs no change must not have to wait for the write lock.
        self.open(
            |file| if file.read(schema::is_outdated)? { file.write(schema::migrate) } else { Ok(Vec::new()) },
        )
        .await
    }

    async fn try_privileges(&mut self) -> Result<Inspection, SourceError> {
        self.unmarked(0).await?;
        self.delete(&[]).await?;
        Ok(Inspection { server: format!("SQLite {}", rusqlite::version()), notes: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slow_changes_reach_every_row() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("shop.db");
        let application = Connection::open(&path).unwrap();
        schema::migrate(&application).unwrap();
        // The triggers make each row take longer than a transaction may.
        let sql = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('a', '1'), ('a', '2'), ('a', '3');
            UPDATE outbox_tasks SET held = 1;
            CREATE TRIGGER slow_update AFTER UPDATE ON outbox_tasks BEGIN SELECT length(hex(randomblob(20000000))); END;
            CREATE TRIGGER slow_delete AFTER DELETE ON outbox_tasks BEGIN SELECT length(hex(randomblob(20000000))); END";
        application.execute_batch(sql).unwrap();
        let mut source = SqliteSource::new(path);
        let rows = source.held(0, 3).await.unwrap().rows;
        assert!(source.set_held(&rows, false, 0, 0).await.unwrap());
        assert_eq!(source.unmarked(3).await.unwrap().unwrap().rows.len(), 3);
        source.delete(&rows).await.unwrap();
        assert_eq!(source.look().await.unwrap(), Contents::Empty);
    }
}

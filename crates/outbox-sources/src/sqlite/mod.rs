//! Implements a source on a SQLite file. Each operation opens the file, runs a short transaction, and closes it.

mod directory;
mod file;
mod fingerprint;
#[cfg(test)]
pub(crate) mod mirror;
mod row;
mod schema;

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outbox_store::SchemaState;
use rusqlite::{Connection, named_params, params};

pub(crate) use self::directory::Directory;
use self::file::{OpenFile, unblock, with_file};
use self::fingerprint::Fingerprint;
use self::row::query;
use crate::database::{Inspection, SourceDatabase};
use crate::row::{MAX_INLINE_BYTES, Row};
use crate::schema::not_migrated;
use crate::source::{Body, Contents, Extent, HeldRows, Lease, RowKey, Source, SourceError, UnmarkedRows};

/// Changing many large rows takes several transactions of this length, with pauses of the same length for the application's writes.
const MAX_WRITE_TIME: Duration = Duration::from_millis(50);

const SELECTED_ROW: &str = "seq = ?1 AND inserted_us = ?2";

struct SqliteSource {
    path: PathBuf,
    /// The result of the last look, which holds while the file is unchanged.
    last_look: Option<(Fingerprint, Contents)>,
}

impl SqliteSource {
    fn new(path: PathBuf) -> Self {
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
    Ok(connection.query_row("SELECT token FROM outbox_reader", [], |row| row.get("token"))?)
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
        let sql = "SELECT held FROM outbox_tasks ORDER BY held LIMIT 1";
        let contents = match self
            .read(|connection| query(connection, sql, [], |row| row.integer("held")))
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

    async fn lease(&mut self, holder: &str, duration: Duration) -> Result<Lease, SourceError> {
        let (holder, seconds) = (holder.to_owned(), duration.as_secs());
        self.open(move |file| {
            let parameters = named_params! { ":holder": holder, ":seconds": seconds };
            let current = |connection: &Connection| {
                let lease = |row: &rusqlite::Row<'_>| match row.text("holder")? {
                    found if found == holder => Ok(Lease::Granted),
                    other => Ok(Lease::HeldBy(other)),
                };
                Ok(query(connection, include_str!("sql/current_lease.sql"), parameters, lease)?.pop())
            };
            let take = |connection: &Connection| match current(connection)? {
                Some(lease) => Ok(lease),
                None => Ok(connection
                    .execute(include_str!("sql/lease.sql"), parameters)
                    .map(|_| Lease::Granted)?),
            };
            // Most calls need no write, which could make a transaction of the application fail or wait.
            let lease = match file.read(checked(current))? {
                Some(lease) => lease,
                None => file.write(checked(take))?,
            };
            if lease == Lease::Granted {
                file.flush()?;
            }
            Ok(lease)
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
            Ok((!rows.is_empty()).then_some(UnmarkedRows { token: token(connection)?, rows }))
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
            let rows = query(connection, include_str!("sql/held.sql"), parameters, |row| row.identity())?;
            let sql = "SELECT max(seq) AS highest FROM outbox_tasks WHERE held = 1";
            let highest = connection.query_row(sql, [], |row| row.get("highest"))?;
            Ok(HeldRows { token: token(connection)?, highest, rows })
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
        let keys = rows.to_vec();
        self.write(move |connection| {
            if ![seen, next].contains(&token(connection)?) {
                return Ok(false);
            }
            let mut update =
                connection.prepare(&format!("UPDATE outbox_tasks SET held = ?3 WHERE {SELECTED_ROW}"))?;
            let (started, mut changed) = (Instant::now(), 0);
            for key in keys {
                changed += update.execute(params![key.seq, key.inserted_us, is_held])?;
                // A batch must be marked as a whole, but its size is limited.
                if !is_held && started.elapsed() >= MAX_WRITE_TIME {
                    break;
                }
            }
            Ok(changed > 0 && connection.execute("UPDATE outbox_reader SET token = ?1", [next])? > 0)
        })
        .await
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
        let mut remaining = Vec::from(rows).into_iter();
        loop {
            let delete_some = move |connection: &Connection| {
                let mut delete =
                    connection.prepare(&format!("DELETE FROM outbox_tasks WHERE {SELECTED_ROW}"))?;
                let started = Instant::now();
                for key in remaining.by_ref() {
                    delete.execute([key.seq, key.inserted_us])?;
                    if started.elapsed() >= MAX_WRITE_TIME {
                        break;
                    }
                }
                Ok(remaining)
            };
            remaining = self.write(delete_some).await?;
            if remaining.as_slice().is_empty() {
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

    async fn migrate(&mut self) -> Result<Vec<i64>, SourceError> {
        // A file that needs no change must not have to wait for the write lock.
        self.open(
            |file| if file.read(schema::is_outdated)? { file.write(schema::migrate) } else { Ok(Vec::new()) },
        )
        .await
    }

    async fn inspect(&mut self) -> Result<Inspection, SourceError> {
        self.unmarked(0).await?;
        self.delete(&[]).await?;
        Ok(Inspection { server: format!("SQLite {}", rusqlite::version()), warnings: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_delete_removes_every_row() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("shop.db");
        let application = Connection::open(&path).unwrap();
        schema::migrate(&application).unwrap();
        // The trigger makes each row take longer than a transaction may.
        let sql = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('a', '1'), ('a', '2'), ('a', '3');
            CREATE TRIGGER slow AFTER DELETE ON outbox_tasks BEGIN SELECT length(hex(randomblob(20000000))); END";
        application.execute_batch(sql).unwrap();
        let mut source = SqliteSource::new(path);
        let rows = source.unmarked(3).await.unwrap().unwrap().rows;
        source.delete(&Vec::from_iter(rows.iter().map(|row| row.identity.key))).await.unwrap();
        assert_eq!(source.look().await.unwrap(), Contents::Empty);
    }
}

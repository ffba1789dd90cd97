//! Implements [`RoutingStore`] for SQLite.

use async_trait::async_trait;
use outbox_store::lines::{Line, LineEntry, LineId, LinePage, PROBE_CANDIDATES, Wake, Woken};
use outbox_store::routing::{
    DisableRule, ENDPOINTS_AWAITED, Endpoint, EndpointCounts, EndpointFilter, EndpointHealth,
    EndpointHistory, EndpointResult, EndpointState, MAX_RESUMED_ENDPOINTS, NewCopy, PROBE_AFTER,
    RecordedResults, RoutingStore, SourceEvent, Subscription,
};
use outbox_store::stored_error::ENDPOINT_IS_FAILING;
use outbox_store::{Payload, StoreError};
use rusqlite::{Connection, OptionalExtension, Row, Transaction, params};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{ROWS_PER_TRANSACTION, SqliteStore};
use crate::error::Error;
use crate::options::Synchronous;
use crate::rows::{self, milliseconds, optional_date, optional_text, query_all, text};

/// Each statement journals the pages that it changes, which makes single rows slow. It also holds its rows in memory.
const COPIES_PER_STATEMENT: usize = 16;

#[async_trait]
impl RoutingStore for SqliteStore {
    async fn insert_copies(&self, copies: Vec<NewCopy>) -> Result<(), StoreError> {
        let insert = move |conn: &Transaction<'_>| {
            let mut statement = conn.prepare_cached(include_str!("../sql/routing/copy_insert.sql"))?;
            for chunk in copies.chunks(COPIES_PER_STATEMENT) {
                let rows = chunk.iter().map(|copy| Ok(copy_columns(record_copy(conn, copy)?, copy)));
                statement.execute([rows.collect::<Result<Value, Error>>()?.to_string()])?;
            }
            Ok(())
        };
        // Consumers see a copy's seq, which must not be assigned again after a power failure.
        self.shared.writer.run(move |writer| writer.transaction(Synchronous::Full, insert)).await
    }

    fn max_copies(&self) -> usize {
        ROWS_PER_TRANSACTION as usize
    }

    async fn source_events(&self, ids: Vec<Uuid>) -> Result<Vec<SourceEvent>, StoreError> {
        let sql = include_str!("../sql/routing/source_event.sql");
        self.read(move |conn| {
            let mut found = Vec::new();
            for id in &ids {
                found.extend(query_all(conn, sql, [id.to_string()], source_event)?);
            }
            Ok(found)
        })
        .await
    }

    async fn subscriptions(
        &self,
        queue: &str,
        tenants: Vec<String>,
    ) -> Result<Vec<Subscription>, StoreError> {
        let (sql, queue) = (include_str!("../sql/routing/endpoint_subscriptions.sql"), queue.to_owned());
        let read = move |conn: &Connection| {
            let awaited = include_str!("../sql/routing/endpoints_awaited.sql");
            let ends_wait = match query_all(conn, awaited, [], |row| Ok(row.get("has_endpoints")?))?.pop() {
                Some(false) => return Err(Error::unfit(ENDPOINTS_AWAITED)),
                Some(true) => true,
                None => false,
            };
            let mut found = Vec::new();
            for tenant in &tenants {
                found.extend(query_all(conn, sql, [&queue, tenant], |row| {
                    Ok(Subscription {
                        endpoint: text(row, 0)?,
                        tenant: tenant.clone(),
                        event_types: optional_text(row, 1)?,
                    })
                })?);
            }
            Ok((found, ends_wait))
        };
        let (found, ends_wait) = self.read(read).await?;
        if ends_wait {
            self.write(|conn| Ok(conn.execute("UPDATE outbox_source_fan_out SET awaits_endpoints = 0", [])?))
                .await?;
        }
        Ok(found)
    }

    async fn endpoints(&self, ids: Vec<String>) -> Result<Vec<Endpoint>, StoreError> {
        self.read(move |conn| {
            let (now, mut found) = (rows::now(conn)?, Vec::new());
            for id in &ids {
                found.extend(query_all(
                    conn,
                    include_str!("../sql/routing/endpoint.sql"),
                    params![id, now],
                    |row| {
                        Ok(Endpoint {
                            health: health(row)?,
                            url: text(row, 8)?,
                            secret: text(row, 9)?,
                            read_at: rows::date(now),
                        })
                    },
                )?);
            }
            Ok(found)
        })
        .await
    }

    async fn record_endpoint_results(
        &self,
        results: Vec<EndpointResult>,
        disable: Option<DisableRule>,
    ) -> Result<RecordedResults, StoreError> {
        if results.is_empty() {
            return Ok(RecordedResults::default());
        }
        let (disable_after, max_gap) =
            disable.map(|rule| (milliseconds(rule.after), milliseconds(rule.max_gap))).unzip();
        self.write(move |conn| {
            let mut succeeded = conn.prepare_cached(include_str!("../sql/routing/endpoint_succeeded.sql"))?;
            let mut failed = conn.prepare_cached(include_str!("../sql/routing/endpoint_failed.sql"))?;
            let (now, mut recorded) = (rows::now(conn)?, RecordedResults::default());
            for EndpointResult { id, error, pause } in results {
                let values = params![id, now, error, milliseconds(pause), disable_after, max_gap];
                if error.is_none() {
                    succeeded.execute(params![id, now, milliseconds(PROBE_AFTER)])?;
                } else if failed.query_row(values, |row| row.get(0)).optional()? == Some(true) {
                    recorded.disabled.push(id);
                }
            }
            Ok(recorded)
        })
        .await
    }

    async fn resume_repaired_endpoints(&self) -> Result<u32, StoreError> {
        // The search reads each endpoint's whole backlog, so it must not hold the write lock.
        let search = |conn: &Connection| {
            let sql = include_str!("../sql/routing/endpoints_repaired.sql");
            query_all(conn, sql, [MAX_RESUMED_ENDPOINTS], |row| {
                let (id, sql) = (text(row, 0)?, include_str!("../sql/routing/endpoint_resumable.sql"));
                let values = params![text(row, 1)?, id, ENDPOINT_IS_FAILING, row.get::<_, bool>(2)?];
                let retries = query_all(conn, sql, values, |row| Ok(row.get::<_, i64>(0)?))?;
                Ok((id, retries))
            })
        };
        let repaired = self.read(search).await?;
        let count = repaired.len() as u32;
        for (id, retries) in repaired {
            self.write(move |conn| {
                let mut end_backoff = conn.prepare_cached(include_str!("../sql/routing/end_backoff.sql"))?;
                let now = rows::now(conn)?;
                for seq in retries {
                    end_backoff.execute([seq, now])?;
                }
                let sql =
                    "UPDATE outbox_endpoints SET paused_until = NULL WHERE id = ?1 AND failing_since IS NULL";
                Ok(conn.prepare_cached(sql)?.execute([id])?)
            })
            .await?;
        }
        Ok(count)
    }

    async fn lines(&self, queue: &str, from: LineId, limit: u32) -> Result<Vec<Line>, StoreError> {
        let (sql, queue) = (include_str!("../sql/routing/lines_next.sql"), queue.to_owned());
        self.read(move |conn| {
            let mut lines: Vec<Line> = Vec::new();
            while lines.len() < limit as usize {
                let from = lines.last().map_or(from.0, |line| line.id.0 + 1);
                let Some(line) = query_all(conn, sql, params![queue, from, LineId::LAST.0], line)?.pop()
                else {
                    break;
                };
                lines.push(line);
            }
            Ok(lines)
        })
        .await
    }

    async fn read_line(
        &self,
        queue: &str,
        line: LineId,
        page: LinePage,
    ) -> Result<Vec<LineEntry>, StoreError> {
        let sql = match page.is_newest_first {
            true => include_str!("../sql/routing/line_read_newest.sql"),
            false => include_str!("../sql/routing/line_read_oldest.sql"),
        };
        let queue = queue.to_owned();
        self.read(move |conn| {
            query_all(conn, sql, params![queue, line.0, page.first_seq, page.last_seq, page.limit], |row| {
                Ok(LineEntry {
                    seq: row.get(0)?,
                    event_type: optional_text(row, 1)?,
                    retry_count: row.get(2)?,
                })
            })
        })
        .await
    }

    async fn is_backed_up(&self, queue: &str, max_due: u32) -> Result<bool, StoreError> {
        let (sql, queue) = (include_str!("../sql/routing/is_backed_up.sql"), queue.to_owned());
        self.read(move |conn| {
            Ok(conn
                .prepare_cached(sql)?
                .query_row(params![queue, max_due, rows::now(conn)?], |row| row.get(0))?)
        })
        .await
    }

    async fn wake_lines(&self, queue: &str, wakes: Vec<Wake>) -> Result<Vec<Woken>, StoreError> {
        let queue = queue.to_owned();
        self.write(move |conn| {
            let now = rows::now(conn)?;
            let wake = |wake: &Wake| {
                let (sql, values) = match wake.is_probe {
                    true => (
                        include_str!("../sql/routing/line_wake_probe.sql"),
                        params![queue, wake.line.0, PROBE_CANDIDATES, now],
                    ),
                    false => (
                        include_str!("../sql/routing/line_wake.sql"),
                        params![queue, wake.line.0, wake.limit, now, wake.from_seq],
                    ),
                };
                let seqs = query_all(conn, sql, values, |row| Ok(row.get(0)?))?;
                Ok(Woken { count: seqs.len() as u32, last_seq: seqs.into_iter().max().unwrap_or(0) })
            };
            wakes.iter().map(wake).collect()
        })
        .await
    }

    async fn waiting_deliveries(
        &self,
        endpoints: &[EndpointHealth],
        limit: u32,
    ) -> Result<Vec<u64>, StoreError> {
        let endpoints = endpoints.to_vec();
        self.read(move |conn| {
            let mut statement = conn.prepare_cached(include_str!("../sql/routing/endpoint_waiting.sql"))?;
            let count = |endpoint: &EndpointHealth| {
                let values = params![endpoint.queue, endpoint.id, limit];
                Ok(statement.query_row(values, |row| row.get::<_, u32>(0))?.into())
            };
            endpoints.iter().map(count).collect()
        })
        .await
    }

    async fn endpoint_history(
        &self,
        endpoints: &[EndpointHealth],
        limit: u32,
    ) -> Result<Vec<EndpointHistory>, StoreError> {
        let endpoints = endpoints.to_vec();
        self.read(move |conn| {
            let mut histories = Vec::new();
            for EndpointHealth { queue, id, .. } in &endpoints {
                let sql = include_str!("../sql/routing/endpoint_history.sql");
                histories.extend(query_all(conn, sql, params![queue, id, limit], |row| {
                    Ok(EndpointHistory { created_at: optional_date(row, 0)?, dead_letters: row.get(1)? })
                })?);
            }
            Ok(histories)
        })
        .await
    }

    async fn endpoint_health(
        &self,
        filter: &EndpointFilter,
        limit: u32,
    ) -> Result<Vec<EndpointHealth>, StoreError> {
        let EndpointFilter { ids, queue, tenant, state } = filter.clone();
        self.read(move |conn| {
            let ids = ids.map(|ids| json!(ids).to_string());
            let values = params![ids, queue, tenant, state.map(EndpointState::name), limit, rows::now(conn)?];
            query_all(conn, include_str!("../sql/routing/endpoint_health.sql"), values, health)
        })
        .await
    }

    async fn require_readable_endpoints(&self) -> Result<(), StoreError> {
        Ok(())
    }

    async fn endpoints_table(&self) -> Result<String, StoreError> {
        Ok("outbox_endpoints".to_owned())
    }

    async fn endpoint_counts(&self) -> Result<Vec<EndpointCounts>, StoreError> {
        let counts = |row: &Row<'_>| {
            let count = |column| row.get::<_, u32>(column).map(u64::from);
            Ok(EndpointCounts {
                queue: text(row, 0)?,
                healthy: count(1)?,
                failing: count(2)?,
                disabled: count(3)?,
            })
        };
        self.read(move |conn| query_all(conn, include_str!("../sql/routing/endpoint_counts.sql"), [], counts))
            .await
    }

    async fn policy_warnings(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }
}

/// Returns the copy's id. If its original came from a source's row, it makes that row wait for the copy.
fn record_copy(conn: &Connection, copy: &NewCopy) -> Result<String, Error> {
    let by_event = copy.ids.by_event.to_string();
    let Some(by_row) = copy.ids.by_row else { return Ok(by_event) };
    let uses_row_id = conn
        .prepare_cached(include_str!("../sql/routing/copy_uses_row_id.sql"))?
        .query_row(params![copy.source_seq, by_event], |row| row.get(0))?;
    let id = if uses_row_id { by_row.to_string() } else { by_event };
    conn.prepare_cached(include_str!("../sql/routing/copy_record.sql"))?.execute(params![
        id,
        copy.source_id.to_string(),
        copy.endpoint.is_some()
    ])?;
    Ok(id)
}

/// Returns a copy in the form that `copy_insert.sql` takes.
fn copy_columns(id: String, copy: &NewCopy) -> Value {
    let NewCopy { source_id, source_seq, queue, headers, keeps_destination, endpoint, .. } = copy;
    json!([id, source_id.to_string(), source_seq, **queue, **headers, keeps_destination, endpoint])
}

fn source_event(row: &Row<'_>) -> Result<SourceEvent, Error> {
    let mut event = rows::event(row, row.get("seq")?, false)?;
    rows::classify(&mut event);
    let payload_bytes = event.payload.len();
    if let Payload::Json(bytes) | Payload::Text(bytes) | Payload::Binary(bytes) = &mut event.payload {
        drop(std::mem::take(bytes));
    }
    Ok(SourceEvent { event, payload_bytes })
}

fn health(row: &Row<'_>) -> Result<EndpointHealth, Error> {
    Ok(EndpointHealth {
        id: text(row, 0)?,
        queue: text(row, 1)?,
        tenant: text(row, 2)?,
        event_types: optional_text(row, 3)?,
        disabled_at: optional_date(row, 4)?,
        failing_since: optional_date(row, 5)?,
        last_error: optional_text(row, 6)?,
        paused_until: optional_date(row, 7)?,
    })
}

fn line(row: &Row<'_>) -> Result<Line, Error> {
    Ok(Line {
        id: LineId(row.get(0)?),
        endpoint: text(row, 1)?,
        first_id: rows::id(row, 2)?,
        first_seq: row.get(3)?,
        created_at: rows::date(row.get(4)?),
        joined_at: rows::date(row.get(5)?),
    })
}

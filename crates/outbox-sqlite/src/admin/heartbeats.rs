//! Stores and lists relay heartbeats.

use std::time::Duration;

use outbox_store::RelayHeartbeat;
use rusqlite::{Connection, params};

use crate::error::Error;
use crate::rows::{self, query_all, timestamp};

/// Stores a relay's heartbeat, replacing its previous one.
pub(crate) fn record(conn: &Connection, relay: RelayHeartbeat) -> Result<(), Error> {
    let (now, started_at) = (rows::now(conn)?, timestamp(relay.started_at));
    conn.prepare_cached(include_str!("../sql/status/relay_heartbeat.sql"))?.execute(params![
        relay.relay,
        relay.version.unwrap_or_default(),
        relay.host,
        started_at,
        now,
        relay.has_stopped,
        relay.report
    ])?;
    Ok(())
}

/// Returns the relays that hold a claim or sent a heartbeat in the last day.
pub(crate) fn list(conn: &Connection) -> Result<Vec<RelayHeartbeat>, Error> {
    query_all(conn, include_str!("../sql/status/relays.sql"), [rows::now(conn)?], |row| {
        let started_at = rows::date(row.get(3)?);
        let mut heartbeat = RelayHeartbeat::new(rows::text(row, 0)?, rows::text(row, 2)?, started_at);
        heartbeat.version = rows::optional_text(row, 1)?;
        heartbeat.silent_for = Duration::from_millis(row.get::<_, i64>(4)?.max(0).cast_unsigned());
        heartbeat.has_stopped = row.get(5)?;
        heartbeat.report = rows::text(row, 6)?;
        Ok(heartbeat)
    })
}

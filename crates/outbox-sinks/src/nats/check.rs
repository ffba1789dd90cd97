//! Reads JetStream stream settings and reports durability risks for `outbox check`.

use async_nats::jetstream::response::Response;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::connection::{Connection, LOOKUP_TIMEOUT};
use crate::error::Unreachable;
use crate::text::counted;

/// Maximum number of stream names listed in a warning.
const MAX_LISTED_STREAMS: usize = 5;

/// The server's version and streams.
#[derive(Debug)]
pub(super) struct ServerReport {
    version: String,
    streams: StreamList,
}

/// The first page of the account's streams. Only the required fields are parsed, for compatibility across
/// server versions.
#[derive(Debug, Deserialize)]
struct StreamList {
    total: usize,
    #[serde(default)]
    streams: Option<Vec<Stream>>,
}

#[derive(Debug, Deserialize)]
struct Stream {
    config: StreamSettings,
}

#[derive(Debug, Deserialize)]
struct StreamSettings {
    name: String,
    storage: String,
    num_replicas: usize,
    #[serde(default)]
    no_ack: bool,
}

/// Fetches the server's version and stream list.
pub(super) async fn inspect(connection: &Connection) -> Result<ServerReport, Unreachable> {
    let unusable = |error: String| {
        format!("JetStream cannot be used: {error}; check that it is enabled for this account")
    };
    let listed = connection.jetstream.request("STREAM.LIST", &json!({ "offset": 0 })).await;
    match listed.map_err(|error| unusable(error.to_string()))? {
        Response::Ok(streams) => {
            Ok(ServerReport { version: connection.client.server_info().version, streams })
        }
        Response::Err { error } => Err(unusable(error.to_string()).into()),
    }
}

/// Returns whether `stream` has `no_ack` set, or `false` if the lookup fails. `subject` must be one of the
/// stream's subjects.
pub(super) async fn is_no_ack(connection: &Connection, stream: &str, subject: &str) -> bool {
    let query = json!({ "offset": 0, "subject": subject });
    let listed = timeout(LOOKUP_TIMEOUT, connection.jetstream.request("STREAM.LIST", &query)).await;
    let Ok(Ok(Response::Ok(StreamList { streams, .. }))) = listed else { return false };
    streams.into_iter().flatten().any(|found| found.config.name == stream && found.config.no_ack)
}

impl ServerReport {
    /// Returns a one-line summary of the server and its durability risks.
    pub(super) fn describe(&self, address: &str) -> String {
        let mut line = format!(
            "NATS {} at {address}, JetStream with {}",
            self.version,
            counted(self.streams.total, "stream")
        );
        let memory = self.stream_names(|stream| stream.storage == "memory");
        let single = self.stream_names(|stream| stream.storage != "memory" && stream.num_replicas < 2);
        let no_ack = self.stream_names(|stream| stream.no_ack);
        if !no_ack.is_empty() {
            line += &format!("; streams with `no_ack` (delivery cannot be confirmed): {no_ack}");
        }
        if !memory.is_empty() {
            line += &format!("; streams in memory (lost on restart): {memory}");
        }
        if !single.is_empty() {
            line += &format!(
                "; streams with one replica (a power failure can lose acknowledged events from the last \
                 `sync_interval`): {single}"
            );
        }
        line
    }

    fn stream_names(&self, predicate: impl Fn(&StreamSettings) -> bool) -> String {
        let streams = self.streams.streams.iter().flatten().map(|stream| &stream.config);
        let mut names: Vec<&str> =
            streams.filter(|stream| predicate(stream)).map(|stream| stream.name.as_str()).collect();
        names.sort_unstable();
        let more = names.len().saturating_sub(MAX_LISTED_STREAMS);
        names.truncate(MAX_LISTED_STREAMS);
        let named = names.join(", ");
        if more > 0 { format!("{named} and {more} more") } else { named }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durability_risks_are_reported() {
        let stream = |name: &str, storage: &str, replicas: u32| json!({"config": {"name": name, "storage": storage, "num_replicas": replicas, "retention": "limits"}});
        let mut streams = vec![stream("SAFE", "file", 3), stream("MEMORY", "memory", 3)];
        let mut no_ack = stream("MUTE", "file", 3);
        no_ack["config"]["no_ack"] = true.into();
        streams.push(no_ack);
        streams.extend((0..7).map(|n| stream(&format!("S{n}"), "file", 1)));
        let streams = serde_json::from_value(json!({"total": 10, "offset": 0, "streams": streams})).unwrap();
        let line = ServerReport { version: "2.11.0".to_owned(), streams }.describe("h:4222");
        assert!(
            line.starts_with("NATS 2.11.0 at h:4222, JetStream with 10 streams; streams with `no_ack`"),
            "{line}"
        );
        assert!(line.contains("cannot be confirmed): MUTE; streams in memory"), "{line}");
        assert!(
            line.contains("(lost on restart): MEMORY;") && line.ends_with("S0, S1, S2, S3, S4 and 2 more"),
            "{line}"
        );
        assert!(!line.contains("SAFE"), "{line}");
    }
}

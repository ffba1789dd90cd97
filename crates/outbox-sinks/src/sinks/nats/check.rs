//! Reads JetStream stream settings and reports durability risks for `outbox check`.

use async_nats::jetstream::response::Response;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, timeout, timeout_at};

use super::connection::{Connection, LOOKUP_TIMEOUT};
use super::new_stream::NewStream;
use crate::shared::check_summary::{counted, with_warnings};
use crate::shared::error::Unreachable;

/// Maximum number of stream names listed in a warning.
const MAX_LISTED_STREAMS: usize = 5;

/// The server's version and streams.
#[derive(Debug)]
pub(super) struct ServerReport {
    version: String,
    streams: StreamList,
}

/// A page of the account's streams. Only the required fields are parsed, for compatibility across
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

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct StreamSettings {
    name: String,
    storage: String,
    num_replicas: usize,
    no_ack: bool,
    persist_mode: String,
    retention: String,
    discard: String,
    discard_new_per_subject: bool,
    max_msgs: i64,
    max_bytes: i64,
    max_msgs_per_subject: i64,
    max_age: i64,
}

/// A description of risky streams, and the test for them.
type Risk = (&'static str, fn(&StreamSettings) -> bool);

const RISKS: [Risk; 8] = [
    ("with `no_ack` (delivery cannot be confirmed)", |stream| stream.no_ack),
    ("in memory (lost on restart)", |stream| stream.storage == "memory"),
    (
        "with one replica (a power failure can lose acknowledged events from the last `sync_interval`)",
        |stream| stream.storage != "memory" && stream.num_replicas < 2,
    ),
    ("with `persist_mode` async (a crash can lose acknowledged events)", |stream| {
        stream.persist_mode == "async"
    }),
    ("that drop unread events when they are full (set `discard` to `new`)", |stream| {
        stream.discard == "old" && (stream.max_msgs > 0 || stream.max_bytes > 0)
    }),
    ("that drop unread events when a subject is full (set `discard_new_per_subject`)", |stream| {
        // A key-value bucket is a stream that is meant to replace its values.
        stream.max_msgs_per_subject > 0 && !stream.discard_new_per_subject && !stream.name.starts_with("KV_")
    }),
    ("with `max_age` (unread events expire)", |stream| stream.max_age > 0),
    ("with interest retention (events without a consumer are dropped)", |stream| {
        stream.retention == "interest"
    }),
];

/// Fetches the server's version and the first page of its streams.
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
    /// Adds the remaining pages of streams, as far as the server returns them before the deadline.
    pub(super) async fn read_all_streams(&mut self, connection: &Connection, deadline: Instant) {
        let streams = self.streams.streams.get_or_insert_default();
        while streams.len() < self.streams.total {
            let query = json!({ "offset": streams.len() });
            match timeout_at(deadline, connection.jetstream.request("STREAM.LIST", &query)).await {
                Ok(Ok(Response::Ok(StreamList { streams: Some(page), .. }))) if !page.is_empty() => {
                    streams.extend(page);
                }
                _ => break,
            }
        }
    }

    /// Returns a one-line summary of the server and its durability risks. These include the risks of the
    /// stream that the sink would create.
    pub(super) fn describe(mut self, address: &str, create: Option<&NewStream>) -> String {
        let total = self.streams.total;
        let line = format!("NATS {} at {address}, JetStream with {}", self.version, counted(total, "stream"));
        let streams = self.streams.streams.get_or_insert_default();
        let unchecked =
            (streams.len() < total).then(|| format!("only {} of the streams were checked", streams.len()));
        if let Some(new) = create.filter(|new| streams.iter().all(|stream| stream.config.name != new.name)) {
            let config = StreamSettings {
                name: format!("{} (to be created)", new.name),
                num_replicas: new.replicas,
                max_age: new.max_age.as_nanos().try_into().unwrap_or(i64::MAX),
                ..StreamSettings::default()
            };
            streams.push(Stream { config });
        }
        let warnings = RISKS.iter().filter_map(|(risk, applies)| {
            let names = self.stream_names(applies);
            (!names.is_empty()).then(|| format!("streams {risk}: {names}"))
        });
        with_warnings(line, warnings.chain(unchecked))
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
        let line = ServerReport { version: "2.11.0".to_owned(), streams }.describe("h:4222", None);
        assert!(
            line.starts_with(
                "NATS 2.11.0 at h:4222, JetStream with 10 streams; warning: streams with `no_ack`"
            ),
            "{line}"
        );
        assert!(line.contains("cannot be confirmed): MUTE; warning: streams in memory"), "{line}");
        assert!(
            line.contains("(lost on restart): MEMORY;") && line.ends_with("S0, S1, S2, S3, S4 and 2 more"),
            "{line}"
        );
        assert!(!line.contains("SAFE"), "{line}");
    }

    #[test]
    fn only_settings_that_drop_events_are_reported() {
        for (mut config, expected) in [
            (json!({"discard": "old", "max_msgs": -1, "max_bytes": -1}), None),
            (json!({"discard": "new", "max_msgs": 9}), None),
            (json!({"max_msgs_per_subject": 9, "discard_new_per_subject": true}), None),
            (json!({"discard": "old", "max_msgs": 9}), Some("`discard`")),
            (json!({"discard": "old", "max_bytes": 9}), Some("`discard`")),
            (json!({"discard": "new", "max_msgs_per_subject": 9}), Some("subject is full")),
            (json!({"max_age": 9}), Some("`max_age`")),
            (json!({"retention": "interest"}), Some("interest")),
            (json!({"persist_mode": "async"}), Some("`persist_mode`")),
        ] {
            (config["name"], config["num_replicas"]) = ("S".into(), 3.into());
            let streams =
                serde_json::from_value(json!({"total": 1, "streams": [{"config": config}]})).unwrap();
            let line = ServerReport { version: String::new(), streams }.describe("h:4222", None);
            assert_eq!(line.contains(expected.unwrap_or("warning")), expected.is_some(), "{line}");
        }
    }
}

//! Inspects a Redis server's durability settings and streams for `outbox check`.

use ::redis::{Value, pipe};

use super::connection::{Pooled, describe, field, setting_of, text_of, version};
use crate::shared::check_summary::{counted, with_warnings};
use crate::shared::error::Unreachable;

/// The server's `INFO` output and durability settings. A setting is `None` if it could not be read.
#[derive(Debug, Default)]
pub(super) struct ServerReport {
    info: String,
    appendfsync: Option<String>,
    no_appendfsync_on_rewrite: Option<String>,
}

/// Fetches the server's `INFO` output and durability settings.
pub(super) async fn inspect(connection: &Pooled<'_>) -> Result<ServerReport, Unreachable> {
    let mut queries = pipe();
    queries.cmd("INFO");
    for setting in ["appendfsync", "no-appendfsync-on-rewrite"] {
        queries.cmd("CONFIG").arg("GET").arg(setting);
    }
    let answers = connection.execute(&queries).await.map_err(|error| describe(&error))?;
    Ok(ServerReport {
        info: answers.first().and_then(text_of).unwrap_or_default(),
        appendfsync: answers.get(1).and_then(setting_of),
        no_appendfsync_on_rewrite: answers.get(2).and_then(setting_of),
    })
}

/// Checks that `stream` exists. Returns `None` if the server rejects the `TYPE` command.
pub(super) async fn find(connection: &Pooled<'_>, stream: &str) -> Result<Option<String>, Unreachable> {
    let mut query = pipe();
    query.cmd("TYPE").arg(stream);
    let answers = connection.execute(&query).await.map_err(|error| describe(&error))?;
    let kind = answers.first().filter(|answer| !matches!(answer, Value::ServerError(_))).and_then(text_of);
    match kind.as_deref() {
        None => Ok(None),
        Some("stream") => Ok(Some(format!("stream `{stream}` exists"))),
        Some("none") => Err(super::publish::missing(stream).into()),
        Some(kind) => Err(format!("`{stream}` is not a stream: its type is {kind}").into()),
    }
}

impl ServerReport {
    fn get(&self, name: &str) -> Option<&str> {
        field(&self.info, name)
    }

    /// Returns a one-line summary of the server and its durability risks.
    ///
    /// # Errors
    /// Returns an error if the server is a replica or cannot satisfy `wait_replicas` or `wait_aof`.
    pub(super) fn describe(
        &self,
        address: &str,
        wait_replicas: Option<u32>,
        wait_aof: bool,
    ) -> Result<String, Unreachable> {
        let Some((major, minor)) = version(&self.info) else {
            let warning = "durability is unknown because this user is not allowed to run INFO";
            return Ok(with_warnings(format!("connected to {address}"), [warning]));
        };
        let role = self.get("role").unwrap_or("unknown");
        if role == "slave" {
            return Err(format!(
                "{address} is a replica and does not accept writes; point `url` at the master"
            )
            .into());
        }
        let replicas: u32 = self.get("connected_slaves").and_then(|count| count.parse().ok()).unwrap_or(0);
        let connected = counted(replicas, "replica");
        if let Some(wait_replicas) = wait_replicas.filter(|wanted| replicas < *wanted) {
            return Err(format!(
                "{address} has {connected} but `wait_replicas` = {wait_replicas}, so no delivery \
                 can be confirmed"
            )
            .into());
        }
        let aof = self.get("aof_enabled") == Some("1");
        if wait_aof && !aof {
            return Err(format!(
                "`appendonly` is `no` on {address}; set `appendonly` to `yes` to use `wait_aof`"
            )
            .into());
        }
        if wait_aof && self.appendfsync.as_deref() == Some("no") {
            return Err(format!(
                "{address} uses `appendfsync no`, so `wait_aof` would always time out; set `appendfsync` \
                 to `always` or `everysec`"
            )
            .into());
        }
        let mut line = format!("Redis {major}.{minor} at {address}, {role} with {connected}");
        let persistence = self.persistence(aof, wait_aof);
        if let Ok(safe) = persistence {
            line += &format!("; {safe}");
        }
        if self.get("cluster_enabled") == Some("1") {
            line.push_str("; cluster node: only streams in this node's hash slots are writable");
        }
        let risks = [
            (
                aof && !wait_aof && self.no_appendfsync_on_rewrite.as_deref() == Some("yes"),
                "a crash during a rewrite of the append-only file can lose acknowledged events (set \
                 `no-appendfsync-on-rewrite` to `no`)",
            ),
            (
                self.evicts_streams(),
                "Redis may evict whole streams when memory is full (set `maxmemory-policy` to `noeviction`)",
            ),
            (
                wait_replicas.is_some_and(|wanted| wanted < replicas),
                "`wait_replicas` leaves out some replicas, so a failover, even a planned one, can lose \
                 acknowledged events (remove the option to wait for all)",
            ),
        ];
        let warnings = risks.into_iter().filter_map(|(applies, warning)| applies.then_some(warning));
        Ok(with_warnings(line, persistence.err().into_iter().chain(warnings)))
    }

    /// Describes how entries reach the disk. Returns `Err` if a crash could lose acknowledged ones.
    fn persistence(&self, aof: bool, wait_aof: bool) -> Result<&'static str, &'static str> {
        Err(match (aof, self.appendfsync.as_deref()) {
            (false, _) => {
                "`appendonly` is `no`, so a crash loses all events since the last snapshot (set \
                 `appendonly` to `yes` and `appendfsync` to `always`)"
            }
            (true, Some("always")) => return Ok("appendonly yes, appendfsync always"),
            (true, _) if wait_aof && self.confirms_early() => {
                "this Redis version confirms a flush before it is complete: a crash can lose the last \
                 second of acknowledged events (upgrade to 7.4.3, or set `appendfsync` to `always`)"
            }
            (true, _) if wait_aof => {
                return Ok("`appendonly` is `yes`, and each batch waits for the flush to disk");
            }
            (true, Some("no")) => {
                "`appendfsync` is `no`, so a crash can lose acknowledged events (set `appendfsync` to \
                 `always`)"
            }
            (true, Some(_)) => {
                "with `appendfsync everysec`, a crash can lose the last second of acknowledged events (set \
                 `appendfsync` to `always` in Redis, or set `wait_aof = true` on the sink)"
            }
            (true, None) => {
                "`appendonly` is `yes`, but `appendfsync` is unknown because the server rejected CONFIG \
                 GET (`appendfsync always` is recommended)"
            }
        })
    }

    /// Returns whether this Redis version has the bug where `WAITAOF` returns before the `everysec` flush
    /// (redis#13793).
    fn confirms_early(&self) -> bool {
        ["7.4.0", "7.4.1", "7.4.2"].iter().any(|version| self.get("redis_version") == Some(version))
    }

    fn evicts_streams(&self) -> bool {
        let bounded = self.get("maxmemory").is_some_and(|bytes| bytes != "0");
        let evicts = self.get("maxmemory_policy").is_some_and(|policy| policy.starts_with("allkeys"));
        bounded && evicts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(info: &str, appendfsync: Option<&str>) -> ServerReport {
        let info = format!("redis_version:7.2.4\r\nrole:master\r\nconnected_slaves:1\r\n{info}");
        ServerReport { info, appendfsync: appendfsync.map(str::to_owned), ..ServerReport::default() }
    }

    #[test]
    fn durability_risks_are_reported() {
        let aof = "aof_enabled:1\r\n";
        for (info, appendfsync, expected) in [
            ("aof_enabled:0\r\n", Some("always"), "`appendonly` is `no`, so a crash loses"),
            (aof, Some("everysec"), "the last second"),
            (aof, Some("no"), "can lose"),
            (aof, None, "is unknown"),
            (
                "aof_enabled:1\r\nmaxmemory:1000\r\nmaxmemory_policy:allkeys-lru\r\n",
                Some("always"),
                "evict whole streams",
            ),
            ("aof_enabled:1\r\ncluster_enabled:1\r\n", Some("always"), "cluster"),
        ] {
            let line = found(info, appendfsync).describe("h:1", None, false).unwrap();
            assert!(line.contains(expected), "{line}");
        }
        let line = found("aof_enabled:1\r\nmaxmemory_policy:noeviction\r\n", Some("always"));
        let line = line.describe("h:1", Some(1), true).unwrap();
        assert_eq!(line, "Redis 7.2 at h:1, master with 1 replica; appendonly yes, appendfsync always");
    }

    #[test]
    fn versions_with_the_waitaof_bug_are_reported() {
        for (version, appendfsync, early) in
            [("7.4.1", "everysec", true), ("7.4.1", "always", false), ("7.4.3", "everysec", false)]
        {
            let info = format!("redis_version:{version}\r\nrole:master\r\naof_enabled:1\r\n");
            let found =
                ServerReport { info, appendfsync: Some(appendfsync.to_owned()), ..ServerReport::default() };
            let line = found.describe("h:1", None, true).unwrap();
            assert_eq!(line.contains("before it is"), early, "{line}");
        }
    }

    #[test]
    fn settings_that_prevent_delivery_fail_the_check() {
        let replica = ServerReport {
            info: "redis_version:7.0.1\r\nrole:slave\r\n".to_owned(),
            ..ServerReport::default()
        };
        assert!(replica.describe("h:1", None, false).unwrap_err().contains("replica"));
        assert!(found("", None).describe("h:1", Some(2), false).unwrap_err().contains("`wait_replicas` = 2"));
        assert!(
            found("aof_enabled:0\r\n", None).describe("h:1", None, true).unwrap_err().contains("wait_aof")
        );
        let error = found("aof_enabled:1\r\n", Some("no")).describe("h:1", None, true).unwrap_err();
        assert!(error.contains("appendfsync no") && error.contains("always"), "{error}");
        assert!(ServerReport::default().describe("h:1", None, false).unwrap().contains("unknown"));
    }
}

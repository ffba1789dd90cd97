//! Remembers how many replicas each Redis server has, to notice a failover.
//!
//! In a failover, a replica leaves its master and takes its place. The old master accepts entries for several more
//! seconds, and then discards them. Until then, a failover looks exactly like a replica that has failed.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

/// How long a server that has lost a replica gets no entries. Sentinel demotes an old master within about 10 seconds.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// What `INFO replication` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replication {
    pub(super) online: u32,
    /// Whether the server has had a replica, or has been one, within its `repl-backlog-ttl`.
    has_backlog: bool,
}

impl Replication {
    pub(super) fn parse(info: &str) -> Self {
        let online = info.lines().filter(|line| line.starts_with("slave") && line.contains("state=online"));
        Self {
            online: online.count().try_into().unwrap_or(u32::MAX),
            has_backlog: info.lines().any(|line| line == "repl_backlog_active:1"),
        }
    }
}

/// The replicas of each server that this process has used, by the server's `run_id`.
#[derive(Default)]
pub(super) struct KnownReplicas(HashMap<String, Expected>);

struct Expected {
    replicas: u32,
    fewer_since: Option<Instant>,
}

impl KnownReplicas {
    pub(super) fn observe(&mut self, run_id: &str, replication: Replication, now: Instant) {
        // A process that starts during a failover has not seen the replica leave, but the backlog shows that it had one.
        let replicas = u32::from(self.0.is_empty() && replication.has_backlog);
        let expected = self.0.entry(run_id.to_owned()).or_insert(Expected { replicas, fewer_since: None });
        if replication.online >= expected.replicas
            || expected.fewer_since.is_some_and(|since| now.duration_since(since) >= FAILOVER_TIMEOUT)
        {
            *expected = Expected { replicas: replication.online, fewer_since: None };
        } else if expected.fewer_since.is_none() {
            expected.fewer_since = Some(now);
            warn!(
                online = replication.online,
                seconds = FAILOVER_TIMEOUT.as_secs(),
                "Redis has lost a replica; pausing delivery in case this is a failover"
            );
        }
    }

    pub(super) fn may_be_failing_over(&self, run_id: &str) -> bool {
        self.0.get(run_id).is_some_and(|expected| expected.fewer_since.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a batch may be sent after each observation of a server, its online replicas and the second.
    fn may_send(has_backlog: bool, observations: &[(&str, u32, u64)]) -> Vec<bool> {
        let (mut known, start) = (KnownReplicas::default(), Instant::now());
        let observe = |&(run_id, online, second): &(&str, u32, u64)| {
            known.observe(run_id, Replication { online, has_backlog }, start + Duration::from_secs(second));
            !known.may_be_failing_over(run_id)
        };
        observations.iter().map(observe).collect()
    }

    #[test]
    fn only_online_replicas_count() {
        let info = "role:master\r\nconnected_slaves:2\r\nslave0:ip=a,port=1,state=online,offset=4,lag=0\r\n\
                    slave1:ip=b,port=1,state=wait_bgsave,offset=0,lag=0\r\nrepl_backlog_active:1\r\n";
        assert_eq!(Replication::parse(info), Replication { online: 1, has_backlog: true });
        assert_eq!(Replication::parse(""), Replication { online: 0, has_backlog: false });
    }

    #[test]
    fn a_lower_count_is_accepted_30_seconds_after_it_was_first_seen() {
        let seen = [("a", 2, 0), ("a", 1, 100), ("a", 1, 129), ("a", 1, 130), ("a", 0, 131), ("a", 1, 132)];
        assert_eq!(may_send(true, &seen), [true, false, false, true, false, true]);
    }

    #[test]
    fn a_new_master_is_used_at_once_and_the_old_one_is_not() {
        let seen = [("old", 1, 0), ("old", 0, 1), ("new", 0, 2), ("old", 0, 3)];
        assert_eq!(may_send(true, &seen), [true, false, true, false]);
    }

    #[test]
    fn a_new_process_waits_only_if_the_server_has_recently_had_a_replica() {
        assert_eq!(may_send(true, &[("a", 0, 0), ("a", 0, 30)]), [false, true]);
        assert_eq!(may_send(false, &[("a", 0, 0)]), [true]);
    }
}

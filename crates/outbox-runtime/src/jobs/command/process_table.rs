//! Finds the process groups of a session in `/proc`.

use std::collections::HashSet;
use std::fs;

use rustix::process::{Pid, getpid, test_kill_process_group};
use tracing::debug;

use super::system::{Spawned, session_id};

/// Returns whether `/proc` lists processes by the ids that this process uses. It does not in a PID namespace that
/// has kept its parent's `/proc`.
pub(super) fn is_available() -> bool {
    let own_id = getpid().as_raw_pid().to_string();
    cfg!(target_os = "linux") && fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == &*own_id)
}

/// Makes the worker inherit the orphans of its commands. Returns whether [`has_no_orphans`] can then find them.
pub(super) fn adopt_orphans() -> bool {
    cfg_select! {
        target_os = "linux" => is_available() && rustix::process::set_child_subreaper(Some(getpid())).is_ok(),
        _ => false,
    }
}

/// Returns whether the worker is known to have no inherited children. Linux gives those to the main thread, whereas a command
/// belongs to the thread that has started it.
pub(super) fn has_no_orphans() -> bool {
    fs::read(format!("/proc/self/task/{}/children", getpid().as_raw_pid())).is_ok_and(|ids| ids.is_empty())
}

/// Returns the groups of a session that have a running or suspended process. Without `/proc`, this finds only the
/// command's group.
pub(super) fn live_groups(Spawned { command, session }: Spawned) -> HashSet<Pid> {
    let mut scan = Scan::of(session);
    if scan.live.is_empty() && scan.saw_exit {
        // A process may have started a child and exited while the list was being read.
        scan = Scan::of(session);
    }
    // `/proc` can hide processes, such as those of other users.
    if !scan.with_zombies.contains(&command) && test_kill_process_group(command).is_ok() {
        scan.live.insert(command);
    }
    scan.live
}

#[derive(Default)]
struct Scan {
    live: HashSet<Pid>,
    /// A zombie stays in its group until its parent reaps it, which some never do.
    with_zombies: HashSet<Pid>,
    saw_exit: bool,
}

impl Scan {
    fn of(session: Pid) -> Self {
        debug!(session = session.as_raw_pid(), "listing all processes to find those of a job");
        let mut scan = Self::default();
        let entries = is_available().then(|| fs::read_dir("/proc").ok()).flatten().into_iter().flatten();
        for id in entries.filter_map(|entry| Pid::from_raw(entry.ok()?.file_name().to_str()?.parse().ok()?)) {
            // The system call is much cheaper than reading each process's file.
            let status = match session_id(id) {
                Some(other) if other != session.as_raw_pid() => continue,
                _ => fs::read(format!("/proc/{}/stat", id.as_raw_pid())).ok(),
            };
            match status.as_deref().and_then(Status::parse).filter(|status| status.session == session) {
                Some(Status { group, is_live: true, .. }) => drop(scan.live.insert(group)),
                zombie => {
                    scan.with_zombies.extend(zombie.map(|status| status.group));
                    scan.saw_exit = true;
                }
            }
        }
        scan
    }
}

/// The part of `/proc/PID/stat` that is needed to stop a job.
#[derive(Debug, PartialEq)]
struct Status {
    group: Pid,
    session: Pid,
    is_live: bool,
}

impl Status {
    fn parse(stat: &[u8]) -> Option<Self> {
        // The program's name comes first, in parentheses, and can contain any byte.
        let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        let fields: Vec<_> = after_name.split_ascii_whitespace().collect();
        let [state, _parent, group, session, ..] = fields[..] else { return None };
        let threads: u32 = fields.get(17)?.parse().ok()?;
        // A process that is being reaped has the ids -1.
        let id = |text: &str| Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?);
        // A process is shown as a zombie as soon as its main thread has exited.
        Some(Self {
            group: id(group)?,
            session: id(session)?,
            is_live: !matches!(state, "Z" | "X") || threads > 1,
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_process_with_any_name_is_live_until_its_last_thread_exits() {
        let mut rng = StdRng::seed_from_u64(1);
        let [group, session] = [8, 7].map(|id| Pid::from_raw(id).unwrap());
        for (state, threads, is_live) in [("S", 1, true), ("T", 1, true), ("Z", 2, true), ("Z", 1, false)] {
            for _ in 0..100 {
                let name: Vec<_> =
                    (0..rng.random_range(0..16)).map(|_| *b"() \nZ1\xff".choose(&mut rng).unwrap()).collect();
                let rest = format!(") {state} 1 8 7 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 {threads} 0 5000\n");
                let stat = [b"9 (", &name[..], rest.as_bytes()].concat();
                assert_eq!(Status::parse(&stat), Some(Status { group, session, is_live }));
            }
        }
    }
}

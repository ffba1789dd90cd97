//! Models how a relay claims rows: it finds the rows waiting on an unblocked key, scans for other candidates,
//! and decides which rows to claim and which to park.

use std::fmt::Arguments;

use super::ModelConfig;
use super::state::{Availability, Batch, Block, List, MAX_ROWS, Relay, Row, State, Status};

/// What [`walk`] found about the rows still waiting on a key whose blocking event is resolved.
struct Walk {
    block: Option<Block>,
    followers: Vec<u8>,
    busy: bool,
}

fn walk(config: &ModelConfig, state: &State) -> Walk {
    let rows = &state.rows[..config.rows];
    let mut walk = Walk { block: state.block, followers: Vec::new(), busy: false };
    let Some(block) = state.block.filter(|block| block.released) else { return walk };
    for (i, row) in (0..).zip(rows) {
        let in_retry = i > block.hold_after
            && row.unsettled()
            && matches!(row.availability, Availability::Backoff | Availability::Due);
        if config.block && row.status == Status::Failed || config.rules.stop_walk_at_retry && in_retry {
            if row.status == Status::Processing {
                walk.busy = true;
            } else if walk.followers.is_empty() && !walk.busy {
                walk.block = Some(Block { hold_after: i, released: false });
            }
            return walk;
        }
        match (row.availability, row.status) {
            (Availability::Follower, Status::Processing) => walk.busy = true,
            (Availability::Follower, Status::Pending) if walk.followers.len() < config.followers => {
                walk.followers.push(i);
            }
            _ => {}
        }
    }
    let waiting = |row: &Row| {
        let in_flight = config.rules.keep_block_in_flight && row.status == Status::Processing;
        row.availability == Availability::Follower && (row.status == Status::Pending || in_flight)
    };
    if !rows.iter().any(waiting) {
        walk.block = None;
    }
    walk
}

/// The candidate rows that one scan found. The claim may consider only some of the `due` rows, because rows
/// of other keys also count toward the scan's row limit.
struct Scan {
    walk: Walk,
    start: u8,
    ready: Vec<u8>,
    due: Vec<u8>,
    /// Whether there were more ready rows than one scan can read.
    truncated: bool,
}

fn scan(config: &ModelConfig, state: &State, relay: &Relay) -> Scan {
    let rows = &state.rows[..config.rows];
    let ended = |i: usize| rows[i].status != Status::Uncommitted;
    let watched = (0..config.rows)
        .filter(|&i| config.rules.watch_transactions && ended(i))
        .filter_map(|i| relay.watch[i]);
    let start = watched.chain([relay.start]).min().unwrap_or(0);
    let at = |i: u8| rows[i as usize];
    let count = config.rows as u8;
    let mut ready: Vec<u8> =
        (start..count).filter(|&i| at(i).unsettled() && at(i).availability == Availability::Ready).collect();
    let window = config.batch + rows.iter().filter(|row| row.status == Status::Processing).count();
    let truncated = ready.len() > window;
    ready.truncate(window);
    let beyond = |i: u8| truncated && ready.last().is_some_and(|&last| i > last);
    let due = (0..count)
        .filter(|&i| at(i).unsettled() && at(i).availability == Availability::Due && !beyond(i))
        .collect();
    Scan { walk: walk(config, state), start, ready, due, truncated }
}

/// Returns the candidates that can be claimed, and parks the candidates that must wait behind a blocking
/// event.
fn select(config: &ModelConfig, scan: &Scan, due: &[u8], rows: &mut [Row; MAX_ROWS]) -> Vec<u8> {
    let before = *rows;
    let followers = &scan.walk.followers;
    let mut candidates: Vec<u8> = scan.ready.iter().chain(due).chain(followers).copied().collect();
    candidates.sort_unstable();
    let in_flight = |&i: &u8| before[i as usize].status == Status::Processing;
    let busy = scan.walk.busy || candidates.iter().any(in_flight);
    let waiting =
        before.iter().any(|row| row.availability == Availability::Follower && row.status == Status::Pending);
    let (mut claimed, mut parked) = (Vec::new(), Vec::new());
    for i in candidates.into_iter().filter(|i| !in_flight(i)) {
        let blocked_by = scan.walk.block.filter(|block| i > block.hold_after && !followers.contains(&i));
        if let Some(block) = blocked_by.filter(|_| config.rules.park_all) {
            // Park the row if its key is still blocked, or if other parked rows are still waiting to be
            // claimed.
            if !block.released || waiting {
                parked.push(i);
            }
        } else if !busy && claimed.len() < config.batch {
            claimed.push(i);
        }
    }
    let is_unlocked = |i: &u8| !before[*i as usize].locked;
    if config.rules.park_in_order {
        parked.truncate(parked.iter().take_while(|i| is_unlocked(i)).count());
    }
    for i in parked.into_iter().filter(is_unlocked) {
        rows[i as usize] = before[i as usize].with(Status::Pending, Availability::Follower);
    }
    claimed.into_iter().take_while(is_unlocked).collect()
}

/// Calls `outcome` with every possible result of one claim. Several results are possible, because rows of
/// other keys affect how many due rows the scan reads and where the next scan starts.
pub(super) fn claim(
    config: &ModelConfig,
    state: &State,
    relay: usize,
    mut outcome: impl FnMut(Arguments<'_>, State),
) {
    let current = state.relays[relay];
    let scan = scan(config, state, &current);
    let inserted = state.rows.iter().filter(|row| row.status != Status::NotInserted).count() as u8;
    let end = if scan.truncated { scan.ready.last().map_or(inserted, |&last| last + 1) } else { inserted };
    let open = |i: usize| i < config.rows && state.rows[i].status == Status::Uncommitted;
    let watch = std::array::from_fn(|i| open(i).then(|| current.watch[i].unwrap_or(current.start)));
    for due_count in 0..=scan.due.len() {
        let mut next = *state;
        let claimed = select(config, &scan, &scan.due[..due_count], &mut next.rows);
        let still_ready = |&&i: &&u8| next.rows[i as usize].availability == Availability::Ready;
        let idle = |&&i: &&u8| state.rows[i as usize].status != Status::Processing && !claimed.contains(&i);
        let lowest = scan
            .ready
            .iter()
            .filter(still_ready)
            .filter(|i| config.rules.pin_cursor_in_flight || idle(i))
            .min();
        let starts = lowest.map_or(scan.start..=end, |&lowest| lowest..=lowest);
        let token = state.new_token();
        for &i in &claimed {
            next.rows[i as usize].status = Status::Processing;
            next.rows[i as usize].token = token;
        }
        let unsent: List = claimed.iter().copied().collect();
        next.block = scan.walk.block;
        if !claimed.is_empty() {
            next.claims.push(token);
        }
        for start in starts {
            let batch = Batch { token, unsent, acked: List::default(), unacked: List::default() };
            next.relays[relay] = Relay { start, watch, batch: (!claimed.is_empty()).then_some(batch) };
            outcome(
                format_args!(
                    "relay {relay} claims {claimed:?} scanning from {}, cursor moves to {start}",
                    scan.start
                ),
                next,
            );
        }
    }
}

//! The state of the protocol model: rows, claims, whether the key is blocked, and each relay's in-memory
//! state.

use super::ModelConfig;

/// The maximum number of rows in the model. A fixed limit lets states use arrays instead of allocating.
pub(super) const MAX_ROWS: usize = 5;
pub(super) const MAX_RELAYS: usize = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Status {
    /// The row has not been assigned a `seq` yet.
    #[default]
    NotInserted,
    /// The row has been inserted but not committed.
    Uncommitted,
    Pending,
    Processing,
    Delivered,
    Failed,
}

/// When a row can be claimed. The real table stores this in `available_at`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Availability {
    #[default]
    Ready,
    Backoff,
    Due,
    Follower,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) status: Status,
    pub(super) availability: Availability,
    pub(super) token: u8,
    pub(super) attempts: u8,
    /// Whether an application's transaction has locked the row.
    pub(super) locked: bool,
}

impl Row {
    pub(super) fn with(self, status: Status, availability: Availability) -> Self {
        Self { status, availability, token: 0, ..self }
    }

    pub(super) fn unsettled(self) -> bool {
        matches!(self.status, Status::Pending | Status::Processing)
    }
}

/// A fixed-capacity list of row numbers or tokens. Unused slots are 0, so the derived `Eq` and `Hash` work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct List {
    len: u8,
    items: [u8; MAX_ROWS],
}

impl List {
    pub(super) fn as_slice(&self) -> &[u8] {
        &self.items[..self.len as usize]
    }

    pub(super) fn push(&mut self, item: u8) {
        self.items[self.len as usize] = item;
        self.len += 1;
    }

    pub(super) fn with(mut self, item: u8) -> Self {
        self.push(item);
        self
    }

    pub(super) fn contains(&self, item: u8) -> bool {
        self.as_slice().contains(&item)
    }

    pub(super) fn rest(&self) -> Self {
        self.as_slice()[1..].iter().copied().collect()
    }

    pub(super) fn without(&self, item: u8) -> Self {
        self.as_slice().iter().copied().filter(|&other| other != item).collect()
    }
}

impl FromIterator<u8> for List {
    fn from_iter<I: IntoIterator<Item = u8>>(items: I) -> Self {
        let mut list = Self::default();
        items.into_iter().for_each(|item| list.push(item));
        list
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Block {
    pub(super) hold_after: u8,
    pub(super) released: bool,
}

/// A relay's in-memory view of its claim, which may already have expired in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Batch {
    pub(super) token: u8,
    pub(super) unsent: List,
    pub(super) acked: List,
    pub(super) unacked: List,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Relay {
    /// The position at which the relay's next scan starts.
    pub(super) start: u8,
    /// For each uncommitted row, the position to rescan from after its transaction ends. This is the value
    /// that `start` had when the relay first saw the transaction.
    pub(super) watch: [Option<u8>; MAX_ROWS],
    pub(super) batch: Option<Batch>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) rows: [Row; MAX_ROWS],
    /// The tokens of the claims that exist in the database.
    pub(super) claims: List,
    pub(super) block: Option<Block>,
    pub(super) relays: [Relay; MAX_RELAYS],
    /// Rows in the order of their first delivery.
    pub(super) delivered: List,
    /// The rows in the order in which they were committed. Left empty if the model allows only one writer at
    /// a time, because commit order then equals `seq` order.
    pub(super) committed: List,
}

impl State {
    /// Renumbers tokens and sorts relays, so that states that differ only in numbering compare equal.
    pub(super) fn canonicalize(mut self, config: &ModelConfig) -> Self {
        let mut used = [false; 16];
        self.tokens().for_each(|token| used[token as usize] = true);
        let mut renumbered = [0; 16];
        let mut next = 0;
        for token in 1..16 {
            if used[token] {
                next += 1;
                renumbered[token] = next;
            }
        }
        self.rows.iter_mut().for_each(|row| row.token = renumbered[row.token as usize]);
        let mut claims: Vec<u8> =
            self.claims.as_slice().iter().map(|&token| renumbered[token as usize]).collect();
        claims.sort_unstable();
        self.claims = claims.into_iter().collect();
        for relay in &mut self.relays {
            if let Some(batch) = &mut relay.batch {
                batch.token = renumbered[batch.token as usize];
            }
        }
        self.relays[..config.relays].sort_unstable();
        if config.serial {
            self.committed = List::default();
        }
        self
    }

    fn tokens(&self) -> impl Iterator<Item = u8> {
        let rows = self.rows.into_iter().map(|row| row.token);
        let batches = self.relays.into_iter().filter_map(|relay| relay.batch).map(|batch| batch.token);
        let claims = self.claims;
        rows.chain(batches)
            .chain((0..claims.len as usize).map(move |n| claims.items[n]))
            .filter(|&token| token > 0)
    }

    pub(super) fn new_token(&self) -> u8 {
        self.tokens().max().unwrap_or(0) + 1
    }

    /// Returns whether delivery was out of order: a row overtook another row that had a lower `seq` and was
    /// committed first.
    pub(super) fn inverted(&self, config: &ModelConfig) -> bool {
        let delivered = self.delivered.as_slice();
        let commit_position = |row: u8| match config.serial {
            true => Some(row as usize),
            false => self.committed.as_slice().iter().position(|&other| other == row),
        };
        let positions: Vec<_> = delivered.iter().map(|&row| (row, commit_position(row))).collect();
        let inverts = |n: usize| {
            positions[n + 1..].iter().any(|later| later.0 < positions[n].0 && later.1 < positions[n].1)
        };
        (0..positions.len()).any(inverts)
    }

    /// Returns whether all rows are settled, all relays are idle and no stale blocked-key entry remains.
    pub(super) fn finished(&self, config: &ModelConfig) -> bool {
        let rows = &self.rows[..config.rows];
        rows.iter().all(|row| matches!(row.status, Status::Delivered | Status::Failed))
            && (config.block || self.block.is_none_or(|block| block.released))
            && self.relays.iter().all(|relay| relay.batch.is_none())
    }
}

/// Blocks the ordering key after the delivery of `row` fails, so that later rows wait. If the key is still
/// catching up after an earlier row's failure, nothing changes yet: a later claim finds `row` and blocks the
/// key.
pub(super) fn block_at(block: Option<Block>, row: u8) -> Option<Block> {
    match block {
        Some(block) if block.released && block.hold_after < row => Some(block),
        _ => {
            Some(Block { hold_after: block.map_or(row, |block| block.hold_after.min(row)), released: false })
        }
    }
}

/// Unblocks the key if `row` is its blocking event, so that the rows waiting behind `row` can be claimed.
pub(super) fn release_block(block: Option<Block>, row: u8) -> Option<Block> {
    match block {
        Some(block) if block.hold_after == row => Some(Block { released: true, ..block }),
        other => other,
    }
}

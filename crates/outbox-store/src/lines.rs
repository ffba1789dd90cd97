//! The lines in which deliveries wait for their endpoints. This module is internal, and can change in any release.
//!
//! A delivery that its endpoint cannot take now is snoozed without an end. These deliveries are the endpoint's *line*, and relays
//! wake them when the endpoint has room.

use std::time::Duration;

use time::OffsetDateTime;
use uuid::Uuid;

use crate::stored_error::{StoredError, WAITING_FOR_ENDPOINT};
use crate::{Event, Verdict};

/// The number of deliveries among which a probe is chosen.
pub const PROBE_CANDIDATES: u32 = 100;

/// The number of bits of an endpoint's hash that identify its line. They keep every line before the year 10000.
const HASH_BITS: u32 = 44;

/// The `available_at` that all rows of a line share, in milliseconds since 1970. The index of due rows therefore lists each line
/// in `seq` order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineId(pub i64);

impl LineId {
    /// The start of the year 9000.
    pub const FIRST: Self = Self(221_845_392_000_000);

    /// The highest id.
    pub const LAST: Self = Self(Self::FIRST.0 + (1 << HASH_BITS) - 1);

    /// Returns an endpoint's line. Endpoints with the same hash share one, which loses no delivery.
    #[must_use]
    pub fn of(endpoint: &str) -> Self {
        let (hash, _) = outbox_schema::stable_hash("outbox-line", endpoint).as_u64_pair();
        Self(Self::FIRST.0 + (hash >> (u64::BITS - HASH_BITS)).cast_signed())
    }

    /// Returns the line that an event joins, if its verdict is [`join_line`].
    #[must_use]
    pub fn joined_by(event: &Event, verdict: &Verdict) -> Option<Self> {
        match (verdict, &event.destination) {
            (Verdict::Snooze { after: Duration::MAX, error }, Some(endpoint))
                if StoredError::parse(error) == StoredError::WaitingForEndpoint =>
            {
                Some(Self::of(endpoint))
            }
            _ => None,
        }
    }

    /// Returns the line of the rows with this `available_at`, if they are in one.
    #[must_use]
    pub fn at(time: OffsetDateTime) -> Option<Self> {
        let id = Self(time.unix_timestamp() * 1000 + i64::from(time.millisecond()));
        (Self::FIRST..=Self::LAST).contains(&id).then_some(id)
    }

    /// Returns the id as a time.
    #[must_use]
    pub fn time(self) -> OffsetDateTime {
        OffsetDateTime::UNIX_EPOCH + time::Duration::milliseconds(self.0)
    }
}

/// Returns the verdict that puts a delivery into the line of the endpoint that is its destination.
#[must_use]
pub fn join_line() -> Verdict {
    Verdict::Snooze { after: Duration::MAX, error: WAITING_FOR_ENDPOINT.to_owned() }
}

/// A line, described by its first delivery.
#[derive(Clone, Debug)]
pub struct Line {
    /// The line's id.
    pub id: LineId,
    /// The endpoint of the first delivery.
    pub endpoint: String,
    /// The id of the first delivery.
    pub first_id: Uuid,
    /// The `seq` of the first delivery.
    pub first_seq: i64,
    /// When the first delivery was written.
    pub created_at: OffsetDateTime,
    /// When the first delivery joined the line.
    pub joined_at: OffsetDateTime,
}

/// A part of a line to read.
#[derive(Clone, Copy, Debug)]
pub struct LinePage {
    /// The lowest `seq` to read.
    pub first_seq: i64,
    /// The highest `seq` to read.
    pub last_seq: i64,
    /// The largest number of deliveries to read.
    pub limit: u32,
    /// Whether to read backwards from `last_seq`.
    pub is_newest_first: bool,
}

/// A delivery in a line.
#[derive(Clone, Debug)]
pub struct LineEntry {
    /// The delivery's `seq`.
    pub seq: i64,
    /// The type of its event.
    pub event_type: Option<String>,
    /// The number of its failed attempts.
    pub retry_count: i64,
}

/// A request to make the first deliveries of a line due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wake {
    /// The line.
    pub line: LineId,
    /// The lowest `seq` to wake. Starting there skips the dead index entries of the rows that were woken before.
    pub from_seq: i64,
    /// The largest number of deliveries to wake.
    pub limit: u32,
    /// Whether to wake the least attempted of the newest [`PROBE_CANDIDATES`] deliveries instead. The endpoint may be rejecting only
    /// the oldest ones, and they would otherwise keep it from ever getting another.
    pub is_probe: bool,
}

/// The result of a [`Wake`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Woken {
    /// The number of deliveries that became due.
    pub count: u32,
    /// The highest `seq` among them, or 0.
    pub last_seq: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_an_endpoint_is_stable_and_is_a_valid_time() {
        assert_eq!(LineId::of("ep1"), LineId(234_480_724_444_521));
        assert_eq!((LineId::FIRST.time().year(), LineId::LAST.time().year()), (9000, 9557));
        assert_eq!(LineId::at(LineId::of("ep1").time()), Some(LineId::of("ep1")));
        assert_eq!(LineId::at(LineId::FIRST.time() - Duration::from_millis(1)), None);
    }
}

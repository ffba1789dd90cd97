//! The kinds of work. To test a new kind of claim under every condition, add a row to [`KINDS`].

use outbox_store::limits::QueueLimits;
use outbox_store::{JobPolicy, Ordering, RateLimit};

use self::Consumer::{AckingWorker, Relay, Worker};
use self::Policy::{MaxInFlight, Ordered, PerKey, RateLimited, Unordered};
use self::Rows::{
    Delayed, FewKeys, Keyless, ManyKeys, OneKey, OneUniqueKey, Priorities, Unique, Urgent, UrgentKeyless,
};

pub(super) const KINDS: &[Kind] = &[
    kind(Relay, Ordered, ManyKeys),
    kind(Relay, Ordered, FewKeys),
    kind(Relay, Ordered, Delayed),
    kind(Relay, Unordered, ManyKeys),
    kind(Relay, Unordered, Priorities),
    kind(Relay, MaxInFlight, ManyKeys),
    kind(Worker, Ordered, Keyless),
    kind(Worker, Ordered, UrgentKeyless(1)),
    kind(Worker, Ordered, Urgent(1)),
    kind(Worker, Ordered, ManyKeys),
    kind(Worker, Ordered, FewKeys),
    kind(Worker, Ordered, Delayed),
    kind(Worker, Ordered, Unique),
    kind(Worker, Ordered, OneUniqueKey),
    kind(Worker, Unordered, Unique),
    kind(Worker, Unordered, Priorities),
    kind(Worker, MaxInFlight, ManyKeys),
    kind(Worker, RateLimited, ManyKeys),
    kind(Worker, RateLimited, UrgentKeyless(1)),
    kind(Worker, PerKey, ManyKeys),
    kind(Worker, PerKey, FewKeys),
    kind(Worker, PerKey, OneKey),
    kind(AckingWorker, Ordered, Keyless),
    kind(AckingWorker, Ordered, UrgentKeyless(1)),
    kind(AckingWorker, Ordered, ManyKeys),
    kind(AckingWorker, Ordered, FewKeys),
    kind(AckingWorker, Unordered, ManyKeys),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    pub(super) consumer: Consumer,
    pub(super) policy: Policy,
    pub(super) rows: Rows,
}

pub(super) const fn kind(consumer: Consumer, policy: Policy, rows: Rows) -> Kind {
    Kind { consumer, policy, rows }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consumer {
    /// Claims events.
    Relay,
    /// Claims jobs.
    Worker,
    /// Claims each job with the ack of the previous one, if the store can.
    AckingWorker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    Ordered,
    Unordered,
    /// Ordered, with a limit that is never reached.
    MaxInFlight,
    /// The same for the rate.
    RateLimited,
    /// Unordered, with a limit of one job per key.
    PerKey,
}

impl Policy {
    pub(super) fn ordering(self) -> Ordering {
        match self {
            Ordered | MaxInFlight | RateLimited => Ordering::Key,
            Unordered | PerKey => Ordering::None,
        }
    }

    pub(super) fn parks_rows(self) -> bool {
        self != Unordered
    }

    pub(super) fn limits(self) -> QueueLimits {
        let rate_limit = RateLimit::per_second(1_000_000);
        QueueLimits::new((self == MaxInFlight).then_some(1000), (self == RateLimited).then_some(rate_limit))
    }

    pub(super) fn for_jobs(self) -> JobPolicy {
        let (mut policy, limits) = (JobPolicy::default(), self.limits());
        (policy.ordering, policy.max_retries) = (self.ordering(), 1_000_000);
        (policy.max_in_flight, policy.rate_limit) = (limits.max_in_flight, limits.rate_limit);
        policy.max_in_flight_per_key = (self == PerKey).then_some(1);
        policy
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rows {
    Keyless,
    /// Each row has a key of its own.
    ManyKeys,
    FewKeys,
    OneKey,
    /// Like `ManyKeys`, with a delay that has ended.
    Delayed,
    /// Like `ManyKeys`. Every second row has a priority.
    Priorities,
    /// Like `ManyKeys`, with this priority.
    Urgent(i16),
    /// Like `Keyless`, with this priority.
    UrgentKeyless(i16),
    /// Each job has a unique key of its own.
    Unique,
    OneUniqueKey,
}

impl Rows {
    /// Returns SQL expressions for the aggregate type, the aggregate id and the priority of the row with the number `n`.
    pub(super) fn columns(self) -> String {
        let key = match self {
            Keyless | UrgentKeyless(_) => "'outbox-job', CAST(n AS text)",
            ManyKeys | Delayed | Priorities | Urgent(_) => "'Order', CAST(n AS text)",
            FewKeys => "'Tenant', CAST(n % 3 AS text)",
            OneKey => "'Order', 'all'",
            Unique => "'outbox-unique', CAST(n AS text)",
            OneUniqueKey => "'outbox-unique', 'all'",
        };
        match self {
            Priorities => format!("{key}, n % 2"),
            Urgent(priority) | UrgentKeyless(priority) => format!("{key}, {priority}"),
            _ => format!("{key}, 0"),
        }
    }

    /// Returns whether a new row is due instead of ready.
    pub(super) fn start_due(self) -> bool {
        matches!(self, Delayed | Unique | OneUniqueKey)
    }
}

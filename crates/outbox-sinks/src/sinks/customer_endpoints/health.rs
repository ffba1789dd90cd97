//! An endpoint's health, as one relay knows it: its row, and the results that are not recorded there yet.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use outbox_store::routing::{Endpoint, EndpointResult, PROBE_AFTER};
use tokio::time::Instant;

/// A failed probe pauses its endpoint for the time that it has been failing, divided by this number.
const PAUSE_DIVISOR: u32 = 10;

/// The longest pause, unless the endpoint requests a longer one.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// A hash of the columns whose change makes an endpoint's earlier results obsolete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Version(u64);

impl Version {
    pub(super) fn of(row: &Endpoint) -> Self {
        let columns = (&row.url, &row.secret, &row.health.queue, row.health.disabled_at);
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(columns))
    }
}

#[derive(Debug)]
pub(super) struct Health {
    /// A moment, and how long the endpoint had been failing by then. The first failure may be older than any [`Instant`].
    failing: Option<(Instant, Duration)>,
    paused_until: Option<Instant>,
    /// Whether the row has a `last_error`, which outlasts a change of the URL.
    has_error: bool,
    /// Whether the latest failure may disable the endpoint.
    may_disable: bool,
    /// A read of the row that began before this time is out of date.
    known_at: Instant,
    /// The unrecorded success, and the unrecorded failure after it.
    success: Option<Instant>,
    failure: Option<(Instant, String)>,
}

impl Health {
    pub(super) fn new(known_at: Instant) -> Self {
        Self {
            failing: None,
            paused_until: None,
            has_error: false,
            may_disable: true,
            known_at,
            success: None,
            failure: None,
        }
    }

    /// Adopts the endpoint's row, unless this relay knows more. `read_began` is the time just before the row was read.
    pub(super) fn update(&mut self, row: &Endpoint, read_began: Instant) {
        if self.is_unrecorded() || read_began < self.known_at {
            return;
        }
        let (now, duration) = (Instant::now(), |time| Duration::try_from(time).unwrap_or_default());
        self.failing = row.health.failing_since.map(|since| (now, duration(row.read_at - since)));
        self.paused_until = row.health.paused_until.map(|end| now + duration(end - row.read_at));
        (self.has_error, self.known_at) = (row.health.last_error.is_some(), read_began);
    }

    pub(super) fn has_error(&self) -> bool {
        self.has_error
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failing.is_some()
    }

    /// Returns whether the endpoint has been failing for so long that it gets only probes.
    pub(super) fn needs_probe(&self) -> bool {
        self.failing_for() >= PROBE_AFTER
    }

    /// Returns the end of the current pause.
    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until.filter(|end| *end > Instant::now())
    }

    fn failing_for(&self) -> Duration {
        self.failing.map_or(Duration::ZERO, |(at, time)| time + at.elapsed())
    }

    /// Applies a success. One during a pause changes nothing, because its request is older than the pause.
    pub(super) fn succeed(&mut self) {
        if (self.is_failing() || self.has_error) && self.paused_until().is_none() {
            (self.failing, self.has_error) = (None, false);
            (self.success, self.failure) = (Some(Instant::now()), None);
        }
    }

    /// Applies a failure. `max_pause` also limits `retry_after`. With `may_accept_others`, the endpoint is
    /// neither paused nor disabled, unless it has requested a pause.
    pub(super) fn fail(
        &mut self,
        error: &str,
        retry_after: Option<Duration>,
        max_pause: Duration,
        may_accept_others: bool,
    ) {
        let now = Instant::now();
        self.may_disable = !may_accept_others || retry_after.is_some();
        let own_pause = (self.needs_probe() && !may_accept_others)
            .then(|| MAX_PAUSE.min(self.failing_for() / PAUSE_DIVISOR));
        let pause = own_pause.max(retry_after).unwrap_or_default().min(max_pause);
        self.paused_until = self.paused_until.max(Some(now + pause));
        self.failing.get_or_insert((now, Duration::ZERO));
        (self.has_error, self.failure) = (true, Some((now, error.to_owned())));
    }

    pub(super) fn may_disable(&self) -> bool {
        self.may_disable
    }

    pub(super) fn is_unrecorded(&self) -> bool {
        self.success.is_some() || self.failure.is_some()
    }

    /// Returns the results that the row lacks: at most a success, and a failure after it.
    pub(super) fn unrecorded(&self, id: &str) -> impl Iterator<Item = EndpointResult> {
        let pause = self.paused_until().map_or(Duration::ZERO, |end| end - Instant::now());
        let errors =
            [self.success.map(|_| None), self.failure.as_ref().map(|(_, error)| Some(error.clone()))];
        errors.into_iter().flatten().map(move |error| EndpointResult { id: id.to_owned(), error, pause })
    }

    /// Notes that the row now has the results up to the time `until`.
    pub(super) fn mark_recorded(&mut self, until: Instant) {
        self.success.take_if(|at| *at <= until);
        self.failure.take_if(|(at, _)| *at <= until);
        self.known_at = Instant::now();
    }
}

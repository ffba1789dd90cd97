//! The store's interface for fan-out and customers' webhook endpoints. It is internal, and can change in any release.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::lines::{Line, LineEntry, LineId, LinePage, Wake, Woken};
use crate::{Event, StoreError};

/// The header of a copy that has the id of its source event.
pub const ORIGIN_HEADER: &str = "x-outbox-origin";

/// The header of an endpoint's copy that has the tenant for which it was made. It is never sent.
pub const TENANT_HEADER: &str = "x-outbox-tenant";

/// The start of the `aggregate_type` of an endpoint's copy. The endpoint's id follows.
pub const ENDPOINT_KEY_PREFIX: &str = "endpoint:";

/// An endpoint that has been failing for this long gets only probes: single requests with pauses between them.
pub const PROBE_AFTER: Duration = Duration::from_secs(10);

/// The largest number of endpoints that one call of [`RoutingStore::resume_repaired_endpoints`] handles. It reads the whole
/// backlog of each.
pub const MAX_RESUMED_ENDPOINTS: u32 = 10;

/// The error of a fan-out to endpoints while those may have been lost with an earlier store.
pub const ENDPOINTS_AWAITED: &str = "the source was read into another store before, and this store has no endpoints, so its events \
    would reach no customer. Restore that store, or insert all endpoints in one transaction. If you have none, insert a disabled one";

/// The ids that a copy can have.
///
/// A copy gets `by_row` if it has one, so that it keeps its id when the store is lost. Version 0.1.4 always uses `by_event`. So does
/// every event from before the store's first record of a source's row, and every copy that already exists under that id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyIds {
    /// The id that is derived from the original's `seq`.
    pub by_event: Uuid,
    /// The id that is derived from the `seq` of the original's row in a source.
    pub by_row: Option<Uuid>,
}

impl CopyIds {
    /// Returns the ids under which to look for the copy.
    pub fn iter(self) -> impl Iterator<Item = Uuid> {
        self.by_row.into_iter().chain([self.by_event])
    }
}

/// A copy of an event for another queue.
#[derive(Clone, Debug)]
pub struct NewCopy {
    /// The ids from which the store chooses.
    pub ids: CopyIds,
    /// The id of the event to copy.
    pub source_id: Uuid,
    /// The `seq` of that event, because a new event can reuse the id of a deleted one.
    pub source_seq: i64,
    /// The target queue.
    pub queue: Arc<str>,
    /// The copy's headers, as JSON.
    pub headers: Arc<str>,
    /// Whether the copy gets the source's `destination`.
    pub keeps_destination: bool,
    /// The endpoint that the copy is for. It becomes the copy's destination and a part of its key.
    pub endpoint: Option<String>,
}

/// An event that may need a copy.
#[derive(Clone, Debug)]
pub struct SourceEvent {
    /// The event. Its payload is empty, but of the right kind.
    pub event: Event,
    /// The approximate size of the payload.
    pub payload_bytes: usize,
}

/// The events that an enabled endpoint wants.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// The endpoint's id.
    pub endpoint: String,
    /// The endpoint's tenant.
    pub tenant: String,
    /// A JSON array of event types, or `None` for all types.
    pub event_types: Option<String>,
}

/// An endpoint with its secrets. It does not implement `Debug`, so that it cannot be logged.
pub struct Endpoint {
    /// The columns that are not secret.
    pub health: EndpointHealth,
    /// The URL, which may contain credentials.
    pub url: String,
    /// The signing keys, separated by whitespace.
    pub secret: String,
    /// The database's time when the row was read.
    pub read_at: OffsetDateTime,
}

/// What operators may see of an endpoint.
#[derive(Clone, Debug)]
pub struct EndpointHealth {
    /// The endpoint's id.
    pub id: String,
    /// The queue that delivers to it.
    pub queue: String,
    /// The tenant whose events it gets.
    pub tenant: String,
    /// A JSON array of event types, or `None` for all types.
    pub event_types: Option<String>,
    /// When the application or a relay disabled it.
    pub disabled_at: Option<OffsetDateTime>,
    /// The time of the first failure since the last success.
    pub failing_since: Option<OffsetDateTime>,
    /// The error of the latest failure. A success clears it.
    pub last_error: Option<String>,
    /// The end of the pause, if the endpoint is paused now.
    pub paused_until: Option<OffsetDateTime>,
}

/// What an operator needs to repair an endpoint, besides its health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndpointHistory {
    /// When the endpoint was added, unless it has just been deleted.
    pub created_at: Option<OffsetDateTime>,
    /// The number of its deliveries that are dead letters.
    pub dead_letters: u64,
}

/// The state of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointState {
    /// The latest request failed.
    Failing,
    /// It gets no requests.
    Disabled,
    /// The latest request succeeded, or there was none.
    Healthy,
}

impl EndpointState {
    /// Every state.
    pub const ALL: [Self; 3] = [Self::Failing, Self::Disabled, Self::Healthy];

    /// Returns the name that SQL statements, metrics and JSON output use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Disabled => "disabled",
            Self::Healthy => "healthy",
        }
    }
}

impl EndpointHealth {
    /// Returns the endpoint's state.
    #[must_use]
    pub fn state(&self) -> EndpointState {
        match (self.disabled_at, self.failing_since) {
            (Some(_), _) => EndpointState::Disabled,
            (None, Some(_)) => EndpointState::Failing,
            (None, None) => EndpointState::Healthy,
        }
    }
}

/// Selects endpoints. An endpoint must match every field that is set.
#[derive(Clone, Debug, Default)]
pub struct EndpointFilter {
    /// The endpoint's id, which must be one of these.
    pub ids: Option<Vec<String>>,
    /// The endpoint's queue.
    pub queue: Option<String>,
    /// The endpoint's tenant.
    pub tenant: Option<String>,
    /// The endpoint's state.
    pub state: Option<EndpointState>,
}

/// The number of a queue's endpoints in each state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointCounts {
    /// The queue's name.
    pub queue: String,
    /// See [`EndpointState::Healthy`].
    pub healthy: u64,
    /// See [`EndpointState::Failing`].
    pub failing: u64,
    /// See [`EndpointState::Disabled`].
    pub disabled: u64,
}

/// The result of the latest request to an endpoint.
#[derive(Clone, Debug)]
pub struct EndpointResult {
    /// The endpoint's id.
    pub id: String,
    /// `None` if the request succeeded.
    pub error: Option<String>,
    /// For how long the endpoint gets no request after a failure.
    pub pause: Duration,
}

/// When failures disable an endpoint.
#[derive(Clone, Copy, Debug)]
pub struct DisableRule {
    /// How long the endpoint may fail.
    pub after: Duration,
    /// A failure that comes this long after the end of the last pause starts a new period, because the endpoint had no requests.
    pub max_gap: Duration,
}

/// The exceptions among recorded results.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedResults {
    /// The endpoints that were disabled.
    pub disabled: Vec<String>,
    /// The endpoints that were skipped, because another transaction has locked them.
    pub locked: Vec<String>,
}

/// Copies events, and reads and updates endpoints.
#[async_trait]
pub trait RoutingStore: Send + Sync {
    /// Inserts the copies in order and in one durable transaction. Skips those that exist or have no source any more. If an
    /// original came from a source's row, that row then waits for its copies too.
    /// [`StoreError::Failed`] can cost a source event an attempt, so a failure of the server or its disk must be another error.
    async fn insert_copies(&self, copies: Vec<NewCopy>) -> Result<(), StoreError>;

    /// Returns the largest number of copies for one transaction.
    fn max_copies(&self) -> usize;

    /// Returns those of the events that exist, in the given order.
    async fn source_events(&self, ids: Vec<Uuid>) -> Result<Vec<SourceEvent>, StoreError>;

    /// Returns the enabled endpoints of these tenants in a queue, sorted by id within each tenant. Fails with
    /// [`ENDPOINTS_AWAITED`] from the first use of a source that another store has read, until a call finds any endpoint.
    async fn subscriptions(&self, queue: &str, tenants: Vec<String>)
    -> Result<Vec<Subscription>, StoreError>;

    /// Returns those of the endpoints that exist.
    async fn endpoints(&self, ids: Vec<String>) -> Result<Vec<Endpoint>, StoreError>;

    /// Updates the health of enabled endpoints, each of which may have one result.
    ///
    /// A failure extends the endpoint's pause, and may disable it. A success during a pause changes nothing, because its request
    /// is older. Any other success ends the failures, and marks the endpoint as repaired if they have lasted for [`PROBE_AFTER`].
    async fn record_endpoint_results(
        &self,
        results: Vec<EndpointResult>,
        disable: Option<DisableRule>,
    ) -> Result<RecordedResults, StoreError>;

    /// Makes the failed probes of repaired endpoints due, and returns the number of these endpoints. After a new URL or secret,
    /// all retries become due. After a success, the others keep their backoff, so that successes cannot use up the attempts of a
    /// rejected event.
    async fn resume_repaired_endpoints(&self) -> Result<u32, StoreError>;

    /// Returns a warning for each role whose relays cannot update endpoints because of row-level security. It
    /// also works on an outdated schema.
    async fn policy_warnings(&self) -> Result<Vec<String>, StoreError>;

    /// Returns up to `limit` lines of a queue in the order of their ids, starting at `from`.
    async fn lines(&self, queue: &str, from: LineId, limit: u32) -> Result<Vec<Line>, StoreError>;

    /// Returns the deliveries in a part of a line.
    async fn read_line(
        &self,
        queue: &str,
        line: LineId,
        page: LinePage,
    ) -> Result<Vec<LineEntry>, StoreError>;

    /// Returns whether the queue is paused or has `max_due` unclaimed due rows, so that woken deliveries would only pile up.
    async fn is_backed_up(&self, queue: &str, max_due: u32) -> Result<bool, StoreError>;

    /// Makes the first deliveries of these lines due, and returns one result for each. Skips locked rows.
    async fn wake_lines(&self, queue: &str, wakes: Vec<Wake>) -> Result<Vec<Woken>, StoreError>;

    /// Counts up to `limit` deliveries of each endpoint that wait in its line, for a retry, or behind one of those.
    async fn waiting_deliveries(
        &self,
        endpoints: &[EndpointHealth],
        limit: u32,
    ) -> Result<Vec<u64>, StoreError>;

    /// Returns the history of each endpoint, with up to `limit` dead letters counted.
    async fn endpoint_history(
        &self,
        endpoints: &[EndpointHealth],
        limit: u32,
    ) -> Result<Vec<EndpointHistory>, StoreError>;

    /// Returns up to `limit` endpoints: first the failing ones, longest first, then the disabled ones, and then the rest by id.
    /// Returns nothing if the table does not exist, or the role cannot read it.
    async fn endpoint_health(
        &self,
        filter: &EndpointFilter,
        limit: u32,
    ) -> Result<Vec<EndpointHealth>, StoreError>;

    /// Fails if the endpoints' table exists, but the role cannot read their health. The error has the statement that fixes it.
    async fn require_readable_endpoints(&self) -> Result<(), StoreError>;

    /// Returns the name of the endpoints' table in SQL. If the table does not exist, or the role cannot read the endpoints'
    /// health, the error has the statement that fixes it.
    async fn endpoints_table(&self) -> Result<String, StoreError>;

    /// Counts the endpoints of each queue. Returns nothing if the table does not exist, or the role cannot read it.
    async fn endpoint_counts(&self) -> Result<Vec<EndpointCounts>, StoreError>;
}

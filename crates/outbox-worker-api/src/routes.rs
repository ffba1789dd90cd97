//! Checks each request's access, and passes the request to the dispatcher.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use axum::response::{IntoResponse, Response};
use outbox_runtime::hints::quoted;
use outbox_runtime::http_server::{ClaimSlots, body};
use outbox_runtime::jobs::dispatch::{DispatchError, Dispatcher};
use outbox_runtime::status::rejected_tokens::RejectedTokens;
use outbox_store::jobs::JobReport;
use outbox_store::percent_decoded;
use tokio::sync::{Semaphore, SemaphorePermit, SetOnce};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::auth::BearerTokens;
use crate::error::ApiError;
use crate::request::{self, ReportParser};
use crate::response;

const OPENAPI: &str = include_str!("../openapi.json");

/// The maximum number of requests in progress other than claims. Claims have their own slots, so that idle workers cannot
/// keep busy workers from renewing their leases.
const MAX_OTHER_REQUESTS: usize = 1000;

/// Connects the API to a relay. The API starts first, because the relay may have to wait for the database.
#[derive(Default)]
pub struct ApiState {
    /// Empty until the relay has declared its job queues.
    pub dispatcher: Arc<SetOnce<Arc<Dispatcher>>>,
    /// The requests that a graceful shutdown waits for before it stops the dispatcher.
    pub requests: TaskTracker,
    /// The record of failed authentication.
    pub rejected_tokens: Arc<RejectedTokens>,
}

pub(crate) struct Api {
    pub(crate) tokens: BearerTokens,
    relay: ApiState,
    claim_slots: ClaimSlots,
    other_slots: Semaphore,
}

enum Route {
    OpenApi,
    Claim { queue: String },
    Ack,
    JobReport(ReportParser),
}

/// One handler serves every path, so that all errors have the API's format.
pub(crate) fn router(api: Arc<Api>) -> Router {
    Router::new().fallback(handle).with_state(api)
}

/// The server drops this future when the client disconnects, which withdraws a waiting claim.
async fn handle(
    State(api): State<Arc<Api>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
) -> Result<Response, ApiError> {
    let received_at = Instant::now();
    let (head, body) = request.into_parts();
    let (route, _slot) = match api.admit(&head, peer.ip()) {
        Ok(admitted) => admitted,
        Err(error) => {
            body::discard(body).await;
            return Err(error);
        }
    };
    let _in_progress = api.relay.requests.token();
    let json = match route {
        Route::OpenApi => OPENAPI.into(),
        Route::Claim { queue } => {
            let claim = request::claim(&body::read(body).await?, peer.ip())?;
            let dispatcher = api.dispatcher()?;
            let mut claim = match dispatcher.claim(&queue, claim).await {
                Err(DispatchError::UnknownQueue) => return Err(unknown_queue(&queue, dispatcher)),
                claim => claim?,
            };
            // The token may have been removed while the claim was waiting. If the requeue fails, the leases expire.
            if let Err(error) = api.authorize(&head.headers, peer.ip()) {
                let _ = dispatcher
                    .report(claim.jobs.iter().map(|job| (job.token, JobReport::REQUEUE)).collect())
                    .await;
                return Err(error);
            }
            // A worker that stops at an empty queue would otherwise never outlast the delay of the first sweep.
            if claim.jobs.is_empty() && !claim.is_held_back {
                claim.is_held_back = dispatcher.has_expired_leases(&queue).await;
            }
            response::jobs(&claim, received_at)
        }
        Route::Ack => match request::acks(&body::read(body).await?, peer.ip())? {
            ((tokens, acks), None) => response::results(&tokens, &api.dispatcher()?.report(acks).await?),
            ((tokens, acks), Some((queue, claim))) => {
                let (statuses, jobs) = api.dispatcher()?.ack_and_claim(acks, &queue, claim).await?;
                response::results_and_jobs(&tokens, &statuses, &jobs, received_at)
            }
        },
        Route::JobReport(parser) => {
            let (tokens, reports) = request::reports(&body::read(body).await?, parser)?;
            response::results(&tokens, &api.dispatcher()?.report(reports).await?)
        }
    };
    Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
}

impl Api {
    pub(crate) fn new(tokens: BearerTokens, relay: ApiState, claim_slots: ClaimSlots) -> Self {
        let other_slots = Semaphore::new(MAX_OTHER_REQUESTS);
        Self { tokens, relay, claim_slots, other_slots }
    }

    /// Runs the checks that do not need the request's body.
    fn admit(&self, head: &Parts, peer: IpAddr) -> Result<(Route, SemaphorePermit<'_>), ApiError> {
        // Browsers send this header with every POST. Without this check, any web page could claim jobs from
        // a loopback address that requires no token.
        if head.headers.contains_key(header::ORIGIN) {
            return Err(ApiError::Forbidden);
        }
        self.authorize(&head.headers, peer)?;
        let route = route(&head.method, head.uri.path()).ok_or(ApiError::NotFound)?;
        let slot = match &route {
            Route::Claim { queue } => self.claim_slots.try_take(queue).ok_or("claims for this queue"),
            _ => self.other_slots.try_acquire().map_err(|_| "reports"),
        };
        let full = |requests| {
            ApiError::Unavailable(format!("too many {requests} are already waiting at this relay"))
        };
        Ok((route, slot.map_err(full)?))
    }

    fn authorize(&self, headers: &HeaderMap, peer: IpAddr) -> Result<(), ApiError> {
        let Err(cause) = self.tokens.authorize(headers) else { return Ok(()) };
        self.relay.rejected_tokens.record(peer, cause);
        Err(ApiError::Unauthorized)
    }

    fn dispatcher(&self) -> Result<&Arc<Dispatcher>, ApiError> {
        let starting =
            || ApiError::Unavailable("the relay is starting and waits for the database".to_owned());
        self.relay.dispatcher.get().ok_or_else(starting)
    }
}

fn route(method: &Method, path: &str) -> Option<Route> {
    Some(match (method, path) {
        (&Method::GET | &Method::HEAD, "/v1/openapi.json") => Route::OpenApi,
        (&Method::POST, "/v1/jobs/ack") => Route::Ack,
        (&Method::POST, "/v1/jobs/nack") => Route::JobReport(request::nack),
        (&Method::POST, "/v1/jobs/snooze") => Route::JobReport(request::snooze),
        (&Method::POST, "/v1/jobs/heartbeat") => Route::JobReport(request::heartbeat),
        (&Method::POST, _) => Route::Claim {
            queue: percent_decoded(path.strip_prefix("/v1/queues/")?.strip_suffix("/claim")?)?,
        },
        _ => return None,
    })
}

fn unknown_queue(queue: &str, dispatcher: &Dispatcher) -> ApiError {
    let served: Vec<&str> = dispatcher.queues().collect();
    ApiError::UnknownQueue { queue: queue.to_owned(), served: quoted(&served) }
}

#[cfg(test)]
mod tests {
    use outbox_runtime::http_server::Limits;

    use super::*;

    #[test]
    fn waiting_claims_are_limited_and_block_neither_reports_nor_other_queues() {
        let claim_slots = ClaimSlots::new(&Limits::worker_api(), ["a/ä", "mail"].map(str::to_owned).iter());
        let api = Api {
            tokens: BearerTokens::fixed("secret".to_owned()),
            relay: ApiState::default(),
            claim_slots,
            other_slots: Semaphore::new(1),
        };
        let admit = |path| {
            api.admit(
                &Request::post(path)
                    .header("authorization", "Bearer secret")
                    .body(())
                    .unwrap()
                    .into_parts()
                    .0,
                [127, 0, 0, 1].into(),
            )
        };
        let busy = "/v1/queues/a%2F%C3%A4/claim";
        let waiting: Vec<_> = std::iter::from_fn(|| admit(busy).ok()).collect();
        assert!(matches!(&waiting[0].0, Route::Claim { queue } if queue == "a/ä"));
        assert!(matches!(admit(busy), Err(ApiError::Unavailable(_))));
        assert!(admit("/v1/queues/mail/claim").is_ok() && admit("/v1/jobs/heartbeat").is_ok());
        drop(waiting);
        assert!(admit(busy).is_ok());
    }
}

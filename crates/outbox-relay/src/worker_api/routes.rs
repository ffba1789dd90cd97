//! Checks each request's access, and passes the request to the dispatcher.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use outbox_admin::input::hints::quoted;
use outbox_runtime::jobs::dispatch::{DispatchError, Dispatcher};
use outbox_store::percent_decoded;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::auth::BearerTokens;
use super::error::ApiError;
use super::request::{self, ReportParser};
use super::{body, response};
use crate::pipeline::DispatcherHandle;

const OPENAPI: &str = include_str!("../../openapi.json");

/// The maximum number of claims in progress. Other requests have a separate limit of the same size, so that
/// idle workers cannot keep busy workers from renewing their leases.
const MAX_WAITING_REQUESTS: usize = 1000;

struct Api {
    tokens: Option<BearerTokens>,
    relay: DispatcherHandle,
    claim_slots: Semaphore,
    other_slots: Semaphore,
}

enum Route {
    OpenApi,
    Claim { queue: String },
    Report(ReportParser),
}

/// One handler serves every path, so that all errors have the API's format.
pub(super) fn router(tokens: Option<BearerTokens>, relay: DispatcherHandle) -> Router {
    let [claim_slots, other_slots] = [MAX_WAITING_REQUESTS; 2].map(Semaphore::new);
    Router::new().fallback(handle).with_state(Arc::new(Api { tokens, relay, claim_slots, other_slots }))
}

/// The server drops this future when the client disconnects, which withdraws a waiting claim.
async fn handle(
    State(api): State<Arc<Api>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
) -> Result<Response, ApiError> {
    let received_at = Instant::now();
    let (head, body) = request.into_parts();
    let (route, _slot) = match api.admit(&head) {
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
            match dispatcher.claim(&queue, claim).await {
                Err(DispatchError::UnknownQueue) => return Err(unknown_queue(&queue, dispatcher)),
                jobs => response::jobs(&jobs?, received_at),
            }
        }
        Route::Report(parser) => {
            let (tokens, reports) = request::reports(&body::read(body).await?, parser)?;
            response::results(&tokens, &api.dispatcher()?.report(reports).await?)
        }
    };
    Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
}

impl Api {
    /// Runs the checks that do not need the request's body.
    fn admit(&self, head: &Parts) -> Result<(Route, SemaphorePermit<'_>), ApiError> {
        // Browsers send this header with every POST. Without this check, any web page could claim jobs from
        // a loopback address that requires no token.
        if head.headers.contains_key(header::ORIGIN) {
            return Err(ApiError::Forbidden);
        }
        if self.tokens.as_ref().is_some_and(|tokens| !tokens.authorize(&head.headers)) {
            return Err(ApiError::Unauthorized);
        }
        let route = route(&head.method, head.uri.path()).ok_or(ApiError::NotFound)?;
        let slots = if matches!(route, Route::Claim { .. }) { &self.claim_slots } else { &self.other_slots };
        let slot = slots.try_acquire().map_err(|_| {
            ApiError::Unavailable(format!(
                "{MAX_WAITING_REQUESTS} requests are already waiting at this relay"
            ))
        })?;
        Ok((route, slot))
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
        (&Method::POST, "/v1/jobs/ack") => Route::Report(request::ack),
        (&Method::POST, "/v1/jobs/nack") => Route::Report(request::nack),
        (&Method::POST, "/v1/jobs/snooze") => Route::Report(request::snooze),
        (&Method::POST, "/v1/jobs/heartbeat") => Route::Report(request::heartbeat),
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
    use super::*;

    #[test]
    fn waiting_claims_are_limited_and_do_not_block_reports() {
        let relay = DispatcherHandle { dispatcher: Arc::default(), requests: Default::default() };
        let api = Api { tokens: None, relay, claim_slots: Semaphore::new(1), other_slots: Semaphore::new(1) };
        let admit = |path| api.admit(&Request::post(path).body(()).unwrap().into_parts().0);
        let waiting = admit("/v1/queues/a%2F%C3%A4/claim").unwrap();
        assert!(matches!(&waiting.0, Route::Claim { queue } if queue == "a/ä"));
        assert!(matches!(admit("/v1/queues/mail/claim"), Err(ApiError::Unavailable(_))));
        assert!(admit("/v1/jobs/heartbeat").is_ok());
        drop(waiting);
        assert!(admit("/v1/queues/mail/claim").is_ok());
    }
}

//! An HTTP receiver that records whole requests. The first segment of a request's path selects the response.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::header::{LOCATION, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use tokio::net::TcpListener;

/// The end of every URL. It stands for a token that must not be shown.
pub(super) const TOKEN: &str = "hunter2";

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The first segment of the path.
    pub(super) name: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    pub(super) fn is_signed_with(&self, secret: &str) -> bool {
        let key = STANDARD.decode(secret.trim_start_matches("whsec_")).expect("base64");
        let mut mac = Hmac::<Sha256>::new_from_slice(&key).expect("any key length is valid");
        mac.update(format!("{}.{}.", self.header("webhook-id"), self.header("webhook-timestamp")).as_bytes());
        mac.update(&self.body);
        let expected = format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()));
        self.header("webhook-signature").split(' ').any(|signature| signature == expected)
    }
}

type Requests = Arc<Mutex<Vec<Request>>>;

pub(super) struct Receiver {
    pub(super) port: u16,
    requests: Requests,
}

impl Receiver {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let receiver = Self { port: listener.local_addr()?.port(), requests: Arc::default() };
        let router = Router::new()
            .fallback(post(respond).head(async || ()))
            .with_state(Arc::clone(&receiver.requests));
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(receiver)
    }

    pub(super) fn url(&self, name: &str) -> String {
        format!("http://127.0.0.1:{}/{name}/{TOKEN}?{TOKEN}", self.port)
    }

    /// Returns the requests since the last call.
    pub(super) fn take(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock().expect("lock poisoned"))
    }

    /// Returns the name and event type of each request since the last call, sorted.
    pub(super) fn take_types(&self) -> Vec<String> {
        let describe =
            |request: &Request| format!("{} {}", request.name, request.header("outbox-event-type"));
        let mut found: Vec<_> = self.take().iter().map(describe).collect();
        found.sort();
        found
    }
}

async fn respond(State(requests): State<Requests>, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
    let name = uri.path().split('/').nth(1).unwrap_or_default();
    let is_rejected = headers.get("outbox-event-type").is_some_and(|name| name == "Rejected");
    let is_first = {
        let mut requests = requests.lock().expect("lock poisoned");
        requests.push(Request { name: name.to_owned(), headers, body });
        requests.len() == 1
    };
    match name {
        "error-once" if is_first => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        "picky" if is_rejected => StatusCode::BAD_REQUEST.into_response(),
        "error" => (StatusCode::INTERNAL_SERVER_ERROR, TOKEN).into_response(),
        "busy" => (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, "600")]).into_response(),
        "redirect" => (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, "/followed")]).into_response(),
        "slow" => {
            tokio::time::sleep(std::time::Duration::from_millis(900)).await;
            StatusCode::OK.into_response()
        }
        "hang" => std::future::pending().await,
        _ => StatusCode::OK.into_response(),
    }
}

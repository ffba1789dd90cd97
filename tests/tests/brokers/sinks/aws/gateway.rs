//! An HTTP server between the sink and an emulator. It checks AWS's limits on every call, and injects errors.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, header};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::Service;
use super::wire::{self, Call, Entry, Failed};

/// An error to inject.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The whole request fails with this status, code and message.
    Request(u16, &'static str, &'static str),
    /// The whole request fails with this status and no body.
    Status(u16),
    /// The entry fails with this code and `SenderFault`.
    Entry(&'static str, bool),
    /// The entry is neither delivered nor listed in the response.
    Omitted,
    /// The request gets no response.
    Hang,
}

/// Chooses a fault for an entry of a batch call, or for another request, which has no entry.
type Faults = Box<dyn FnMut(Option<&Entry>) -> Option<Fault> + Send>;

struct Shared {
    service: Service,
    /// The emulator's endpoint. Without one, the gateway accepts and discards all entries.
    upstream: Option<String>,
    client: reqwest::Client,
    faults: Mutex<Faults>,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    violations: Vec<String>,
    /// The number of entries in each batch call.
    calls: Vec<usize>,
    faults: usize,
}

pub(super) struct Gateway {
    pub(super) port: u16,
    shared: Arc<Shared>,
    _server: AbortOnDropHandle<std::io::Result<()>>,
}

impl Gateway {
    pub(super) async fn start(service: Service, upstream: Option<String>) -> Result<Self> {
        outbox_sinks::install_crypto_provider();
        let client = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build()?;
        let faults = Mutex::new(Box::new(|_: Option<&Entry>| None) as Faults);
        let shared = Arc::new(Shared { service, upstream, client, faults, log: Mutex::default() });
        let router =
            Router::new().fallback(handle).layer(DefaultBodyLimit::disable()).with_state(Arc::clone(&shared));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        Ok(Self {
            port,
            shared,
            _server: AbortOnDropHandle::new(tokio::spawn(axum::serve(listener, router).into_future())),
        })
    }

    pub(super) fn inject(&self, faults: impl FnMut(Option<&Entry>) -> Option<Fault> + Send + 'static) {
        *self.shared.faults.lock().unwrap() = Box::new(faults);
    }

    /// Returns the size of each batch call and the number of injected faults since the last call of this method.
    /// Fails if a call has exceeded a limit.
    pub(super) fn take_calls(&self) -> Result<(Vec<usize>, usize)> {
        let log = std::mem::take(&mut *self.shared.log.lock().unwrap());
        ensure!(log.violations.is_empty(), "requests that AWS would reject: {:?}", log.violations);
        Ok((log.calls, log.faults))
    }
}

async fn handle(State(shared): State<Arc<Shared>>, headers: HeaderMap, body: Bytes) -> (StatusCode, String) {
    let (status, body) = shared.respond(headers, body).await.unwrap_or_else(|error| (502, error.to_string()));
    (StatusCode::from_u16(status).unwrap(), body)
}

impl Shared {
    async fn respond(&self, headers: HeaderMap, body: Bytes) -> Result<(u16, String)> {
        let call = Call::parse(self.service, &body);
        let faults = self.choose_faults(call.as_ref());
        for fault in faults.iter().flatten() {
            match *fault {
                Fault::Request(status, code, message) => {
                    return Ok((status, wire::error(self.service, code, message)));
                }
                Fault::Status(status) => return Ok((status, String::new())),
                Fault::Hang => std::future::pending().await,
                Fault::Entry(..) | Fault::Omitted => {}
            }
        }
        let Some(mut call) = call else { return self.forward(headers, body).await };
        let mut failed = Vec::new();
        for (entry, fault) in std::mem::take(&mut call.entries).into_iter().zip(faults) {
            match fault {
                Some(Fault::Entry(code, is_sender_fault)) => {
                    failed.push(Failed { id: entry.id, code, is_sender_fault });
                }
                Some(_) => {}
                None => call.entries.push(entry),
            }
        }
        let successful = if self.upstream.is_none() || call.entries.is_empty() {
            call.entries.into_iter().map(|entry| (entry.id, "accepted".to_owned())).collect()
        } else {
            match self.forward(headers, call.encode().into()).await? {
                (200, body) => wire::successful(self.service, &body)?,
                error => return Ok(error),
            }
        };
        Ok((200, wire::response(self.service, &successful, &failed)))
    }

    fn choose_faults(&self, call: Option<&Call>) -> Vec<Option<Fault>> {
        let (mut choose, mut log) = (self.faults.lock().unwrap(), self.log.lock().unwrap());
        let Some(call) = call else { return vec![choose(None)] };
        log.violations.extend(call.check_limits().err().map(|error| error.to_string()));
        let mut groups = HashSet::new();
        if !call.entries.iter().filter_map(|entry| entry.group.as_ref()).all(|group| groups.insert(group)) {
            log.violations.push("two entries of one group could be reordered".to_owned());
        }
        let faults: Vec<_> = call.entries.iter().map(|entry| choose(Some(entry))).collect();
        log.calls.push(call.entries.len());
        log.faults += faults.iter().flatten().count();
        faults
    }

    async fn forward(&self, mut headers: HeaderMap, body: Bytes) -> Result<(u16, String)> {
        let Some(upstream) = &self.upstream else { return Ok((200, "{}".to_owned())) };
        headers.remove(header::CONTENT_LENGTH);
        let response = self.client.post(upstream).headers(headers).body(body).send().await?;
        Ok((response.status().as_u16(), response.text().await?))
    }
}

//! The `scripted` sink, which lets a test choose the result of each send. Release builds do not include it.
//!
//! The relay connects to the test's [`Controller`] and sends each message as a line of JSON ([`Delivery`]).
//! The controller records the message outside the relay process, and may respond with a [`Reply`].

mod controller;
mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Mutex as AsyncMutex, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

pub use controller::{Controller, Recorded, Script};
pub use wire::{Delivery, Reply};

use crate::interface::{
    ErrorKind, InternalSink, Message, Progress, Report, SendError, SendMode, SendResult, Sink,
};
use crate::shared::error::Unreachable;
use crate::shared::sending::batch::deliver_keyed;
use wire::WireReply;

/// The configuration of the scripted sink.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// `host:port` of the controller.
    pub address: String,
    /// The relay name to include in each delivery. Defaults to the process id.
    #[serde(default)]
    pub relay: Option<String>,
    /// Whether to send the whole batch at once, instead of one message per key at a time.
    #[serde(default)]
    pub pipelined: bool,
}

impl Config {
    /// Creates the sink. It connects on first use.
    ///
    /// # Errors
    /// Returns an error if `address` is not of the form `host:port`.
    pub fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        if !self.address.contains(':') {
            return Err(format!("sinks.{name}: `address` must be host:port, not \"{}\"", self.address));
        }
        Ok(Arc::new(Scripted {
            address: self.address.clone(),
            relay: self.relay.clone().unwrap_or_else(|| std::process::id().to_string()),
            pipelined: self.pipelined,
            link: AsyncMutex::new(None),
        }))
    }
}

/// A sink that forwards messages to a [`Controller`] and reports its replies.
pub struct Scripted {
    address: String,
    relay: String,
    pipelined: bool,
    link: AsyncMutex<Option<Arc<Link>>>,
}

/// One connection, shared by all batches.
struct Link {
    requests: mpsc::UnboundedSender<Request>,
    tasks: [JoinHandle<()>; 2],
}

/// A message queued for the socket. It is skipped if the caller has stopped waiting for the reply.
struct Request {
    delivery: Delivery,
    deadline: Instant,
    answer: oneshot::Sender<SendResult>,
}

type PendingReplies = Arc<Mutex<HashMap<u64, oneshot::Sender<SendResult>>>>;

#[async_trait]
impl InternalSink for Scripted {
    fn kind(&self) -> &'static str {
        "scripted"
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send(batch, progress).await
    }

    fn send_mode(&self) -> SendMode {
        if self.pipelined { SendMode::Pipelined } else { SendMode::OnePerKey }
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        match timeout_at(deadline, self.link()).await {
            Ok(Ok(_)) => Ok(format!("connected to {}", self.address)),
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(SendError::outage(format!("timed out connecting to {}", self.address))),
        }
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        self.check_health(deadline).await.map(drop)
    }

    async fn close(&self) {
        self.link.lock().await.take();
    }
}

impl Scripted {
    async fn send(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let (began, deadline) = (Instant::now(), progress.deadline());
        let link = match timeout_at(deadline, self.link()).await {
            Ok(Ok(link)) => link,
            Ok(Err(error)) => return vec![Report::new(error.into(), began); batch.len()],
            Err(_) => return vec![Report::new(SendResult::timed_out(), began); batch.len()],
        };
        let send = |message: &Message<'_>| {
            let delivery = wire::delivery(&self.relay, message);
            let link = Arc::clone(&link);
            async move { link.send(delivery, deadline).await }
        };
        if !self.pipelined {
            return deliver_keyed(batch, progress, batch.len(), send).await.into_reports();
        }
        let result = async |message| {
            timeout_at(deadline, send(message)).await.unwrap_or_else(|_| SendResult::timed_out())
        };
        Report::all(futures_util::future::join_all(batch.iter().map(result)).await, began)
    }

    async fn link(&self) -> Result<Arc<Link>, Unreachable> {
        let mut slot = self.link.lock().await;
        if let Some(link) = slot.as_ref().filter(|link| link.is_alive()) {
            return Ok(Arc::clone(link));
        }
        let stream = TcpStream::connect(&self.address)
            .await
            .map_err(|error| format!("{} cannot be reached: {error}", self.address))?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let link = Arc::new(Link::over(stream));
        *slot = Some(Arc::clone(&link));
        Ok(link)
    }
}

impl Link {
    fn over(stream: TcpStream) -> Self {
        let (read, write) = stream.into_split();
        let (requests, queue) = mpsc::unbounded_channel();
        let waiting = PendingReplies::default();
        let reader = tokio::spawn(read_answers(read, Arc::clone(&waiting)));
        let writer = tokio::spawn(write_requests(write, queue, waiting));
        Self { requests, tasks: [reader, writer] }
    }

    fn is_alive(&self) -> bool {
        self.tasks.iter().all(|task| !task.is_finished())
    }

    async fn send(&self, delivery: Delivery, deadline: Instant) -> SendResult {
        let (answer, answered) = oneshot::channel();
        let lost =
            || SendResult::refused(ErrorKind::Sink, "the connection was lost before the reply arrived");
        if self.requests.send(Request { delivery, deadline, answer }).is_err() {
            return lost();
        }
        answered.await.unwrap_or_else(|_| lost())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn write_requests(
    write: OwnedWriteHalf,
    mut queue: mpsc::UnboundedReceiver<Request>,
    waiting: PendingReplies,
) {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let mut socket = BufWriter::new(write);
    while let Some(mut request) = queue.recv().await {
        if request.answer.is_closed() || Instant::now() >= request.deadline {
            let _ = request.answer.send(SendResult::Unsent);
            continue;
        }
        request.delivery.number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let Ok(mut line) = serde_json::to_vec(&request.delivery) else { continue };
        line.push(b'\n');
        waiting.lock().insert(request.delivery.number, request.answer);
        if socket.write_all(&line).await.is_err() || (queue.is_empty() && socket.flush().await.is_err()) {
            break;
        }
    }
    waiting.lock().clear();
}

/// Passes replies to the pending sends. When the connection closes, all remaining sends fail.
async fn read_answers(read: OwnedReadHalf, waiting: PendingReplies) {
    let mut lines = BufReader::new(read).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let Ok(WireReply { number, reply }) = serde_json::from_str(&line) else { break };
        let (Some(waiter), Some(answer)) = (waiting.lock().remove(&number), reply.result()) else { continue };
        let _ = waiter.send(answer);
    }
    waiting.lock().clear();
}

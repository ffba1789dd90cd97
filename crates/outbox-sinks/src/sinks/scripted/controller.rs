//! The server that a test runs to record the scripted sink's messages and choose the replies.

use std::io;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::wire::{Delivery, Reply, WireReply};

/// Chooses the reply to a message. Called for one message at a time, in order of arrival.
pub type Script = Box<dyn FnMut(&Delivery) -> Reply + Send>;

/// A received message and the script's reply to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The message.
    pub delivery: Delivery,
    /// The reply that the script chose.
    pub reply: Reply,
}

/// Accepts connections from relays and records their messages in order of arrival. Stops when dropped.
pub struct Controller {
    address: SocketAddr,
    shared: Arc<Shared>,
    listener: JoinHandle<()>,
}

// A panic ends the test, so it does not matter if the state is left inconsistent.
impl UnwindSafe for Controller {}
impl RefUnwindSafe for Controller {}

struct Shared {
    script: Mutex<Script>,
    log: Mutex<Log>,
    /// How many messages have arrived.
    arrived: watch::Sender<usize>,
}

#[derive(Default)]
struct Log {
    recorded: Vec<Recorded>,
    held: Vec<(Delivery, mpsc::UnboundedSender<Outgoing>)>,
}

enum Outgoing {
    Answer(WireReply),
    Cut,
}

impl Controller {
    /// Listens on a free loopback port. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// Returns an error if no port can be bound.
    pub async fn bind(script: impl FnMut(&Delivery) -> Reply + Send + 'static) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            script: Mutex::new(Box::new(script)),
            log: Mutex::new(Log::default()),
            arrived: watch::Sender::new(0),
        });
        let listener = tokio::spawn(accept(listener, Arc::clone(&shared)));
        Ok(Self { address, shared, listener })
    }

    /// Returns the value to use for the sink's `address` option.
    #[must_use]
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Replaces the script for all messages that arrive from now on.
    pub fn set_script(&self, script: impl FnMut(&Delivery) -> Reply + Send + 'static) {
        *self.shared.script.lock() = Box::new(script);
    }

    /// Returns all messages received so far, in order.
    #[must_use]
    pub fn recorded(&self) -> Vec<Recorded> {
        self.shared.log.lock().recorded.clone()
    }

    /// Returns the messages that count as delivered, in order. See [`Reply::delivers`].
    #[must_use]
    pub fn delivered(&self) -> Vec<Delivery> {
        let log = self.shared.log.lock();
        log.recorded.iter().filter(|one| one.reply.delivers()).map(|one| one.delivery.clone()).collect()
    }

    /// Returns the number of messages received so far.
    #[must_use]
    pub fn arrived(&self) -> usize {
        *self.shared.arrived.borrow()
    }

    /// Waits until the recorded messages satisfy `wanted`. Returns `false` if `at_most` elapses first.
    pub async fn wait_for(&self, at_most: Duration, mut wanted: impl FnMut(&[Recorded]) -> bool) -> bool {
        let mut arrived = self.shared.arrived.subscribe();
        let wait = async {
            loop {
                arrived.borrow_and_update();
                if wanted(&self.shared.log.lock().recorded) {
                    return;
                }
                // This cannot fail, because `self.shared` owns the sender.
                let _ = arrived.changed().await;
            }
        };
        tokio::time::timeout(at_most, wait).await.is_ok()
    }

    /// Calls `decide` for each message that is waiting because of [`Reply::Hold`], and sends the reply if
    /// `decide` returns one. Returns the number of replies sent.
    pub fn answer_held(&self, mut decide: impl FnMut(&Delivery) -> Option<Reply>) -> usize {
        let mut log = self.shared.log.lock();
        let before = log.held.len();
        log.held.retain(|(delivery, outgoing)| {
            let Some(reply) = decide(delivery) else { return true };
            let _ = outgoing.send(Outgoing::Answer(WireReply { number: delivery.number, reply }));
            false
        });
        before - log.held.len()
    }

    /// Returns the number of messages that are still waiting for a reply because of [`Reply::Hold`].
    #[must_use]
    pub fn held(&self) -> usize {
        self.shared.log.lock().held.len()
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

/// Accepts and serves connections. Aborting this task closes all of them.
async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Ok((stream, _)) = listener.accept() => {
                connections.spawn(serve(stream, Arc::clone(&shared)));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, shared: Arc<Shared>) {
    let _ = stream.set_nodelay(true);
    let (read, write) = stream.into_split();
    let (outgoing, answers) = mpsc::unbounded_channel();
    tokio::select! {
        () = receive(read, &shared, outgoing) => {}
        () = send(write, answers) => {}
    }
}

async fn receive(read: OwnedReadHalf, shared: &Shared, outgoing: mpsc::UnboundedSender<Outgoing>) {
    let mut lines = BufReader::new(read).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let Ok(delivery) = serde_json::from_str::<Delivery>(&line) else { return };
        handle_delivery(delivery, shared, &outgoing);
    }
}

fn handle_delivery(delivery: Delivery, shared: &Shared, outgoing: &mpsc::UnboundedSender<Outgoing>) {
    let number = delivery.number;
    let reply = {
        // Keep the script locked while recording, so that the log and the script see the same order.
        let mut script = shared.script.lock();
        let reply = script(&delivery);
        let mut log = shared.log.lock();
        if reply == Reply::Hold {
            log.held.push((delivery.clone(), outgoing.clone()));
        }
        log.recorded.push(Recorded { delivery, reply: reply.clone() });
        shared.arrived.send_replace(log.recorded.len());
        reply
    };
    match reply {
        Reply::Hold | Reply::Lose | Reply::Ignore => {}
        Reply::Cut => {
            let _ = outgoing.send(Outgoing::Cut);
        }
        Reply::AckAfter(delay) => {
            let outgoing = outgoing.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                let _ = outgoing.send(Outgoing::Answer(WireReply { number, reply: Reply::Ack }));
            });
        }
        reply => {
            let _ = outgoing.send(Outgoing::Answer(WireReply { number, reply }));
        }
    }
}

async fn send(write: OwnedWriteHalf, mut answers: mpsc::UnboundedReceiver<Outgoing>) {
    let mut socket = BufWriter::new(write);
    while let Some(next) = answers.recv().await {
        let Outgoing::Answer(answer) = next else { return };
        let Ok(mut line) = serde_json::to_vec(&answer) else { return };
        line.push(b'\n');
        if socket.write_all(&line).await.is_err() || (answers.is_empty() && socket.flush().await.is_err()) {
            return;
        }
    }
}

//! An HTTP receiver that follows a script, and can hold back its responses until the test releases them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::process::wait_until;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) key: String,
    pub(super) destination: String,
    seq: i64,
}

pub(super) enum Response {
    Status(u16),
    /// Responds with this status and `Retry-After: 600`.
    RetryLater(u16),
    /// Responds with 200 once the test calls [`Receiver::release`].
    Held,
}

type Script = dyn Fn(&Request) -> Response + Send + Sync;

pub(super) struct Receiver {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
    released: CancellationToken,
}

impl Receiver {
    pub(super) async fn start(script: impl Fn(&Request) -> Response + Send + Sync + 'static) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/", listener.local_addr()?);
        let receiver = Self { url, requests: Arc::default(), released: CancellationToken::new() };
        let (requests, released) = (Arc::clone(&receiver.requests), receiver.released.clone());
        let script: Arc<Script> = Arc::new(script);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&script), Arc::clone(&requests), released.clone()));
            }
        });
        Ok(receiver)
    }

    /// Sends the held responses, and no longer holds new ones.
    pub(super) fn release(&self) {
        self.released.cancel();
    }

    pub(super) fn count(&self, matches: impl Fn(&Request) -> bool) -> usize {
        self.requests.lock().expect("lock poisoned").iter().filter(|request| matches(request)).count()
    }

    pub(super) fn wait_for(&self, count: usize, matches: impl Fn(&Request) -> bool) -> Result<()> {
        wait_until("the requests arrive", HANG_TIMEOUT, || self.count(&matches) >= count)
    }

    /// Checks that every event arrived only once, and in the order of its key.
    pub(super) fn check_once_and_in_order(&self) -> Result<()> {
        let mut last = HashMap::new();
        for Request { key, seq, .. } in self.requests.lock().expect("lock poisoned").iter() {
            let before = last.insert(key.clone(), *seq);
            ensure!(before < Some(*seq), "key {key}: event {seq} arrived after {before:?}");
        }
        Ok(())
    }
}

async fn serve(
    stream: TcpStream,
    script: Arc<Script>,
    requests: Arc<Mutex<Vec<Request>>>,
    released: CancellationToken,
) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let (mut headers, mut line) = (HashMap::new(), String::new());
        while line != "\r\n" {
            line.clear();
            ensure!(stream.read_line(&mut line).await? > 0, "the relay disconnected");
            headers.extend(
                line.trim_end().split_once(": ").map(|(name, value)| (name.to_owned(), value.to_owned())),
            );
        }
        let mut header = |name| headers.remove(name).unwrap_or_default();
        stream.read_exact(&mut vec![0; header("content-length").parse().unwrap_or(0)]).await?;
        // Health checks have no event.
        let response = header("outbox-seq").parse().map_or(Response::Status(200), |seq| {
            let request = Request {
                key: header("outbox-aggregate-id"),
                destination: header("outbox-destination"),
                seq,
            };
            requests.lock().expect("lock poisoned").push(request.clone());
            script(&request)
        });
        let (status, extra) = match response {
            Response::Status(status) => (status, ""),
            Response::RetryLater(status) => (status, "retry-after: 600\r\n"),
            Response::Held => {
                released.cancelled().await;
                (200, "")
            }
        };
        stream
            .write_all(format!("HTTP/1.1 {status} X\r\n{extra}content-length: 0\r\n\r\n").as_bytes())
            .await?;
    }
}

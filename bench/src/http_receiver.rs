//! A minimal HTTP server that accepts every request.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// A server on a free port of 127.0.0.1. Dropping it closes the listener and all connections.
pub(crate) struct HttpReceiver {
    port: u16,
    _listener: AbortOnDropHandle<()>,
}

impl HttpReceiver {
    /// Starts a server. It calls `on_request` with each request's body, and responds after the returned delay.
    pub(crate) async fn start(
        on_request: impl Fn(&[u8]) -> Duration + Send + Sync + 'static,
    ) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let on_request = Arc::new(on_request);
        let listener = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let on_request = Arc::clone(&on_request);
                // Ignore errors, which occur when the client disconnects.
                connections.spawn(async move { serve(stream, &*on_request).await.ok() });
            }
        });
        Ok(Self { port, _listener: AbortOnDropHandle::new(listener) })
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }
}

async fn serve(stream: TcpStream, on_request: &impl Fn(&[u8]) -> Duration) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    let (mut line, mut body) = (String::new(), Vec::new());
    loop {
        let mut length = 0;
        loop {
            line.clear();
            if stream.read_line(&mut line).await? == 0 {
                return Ok(());
            }
            let text = line.trim_end().to_ascii_lowercase();
            if text.is_empty() {
                break;
            }
            if let Some(value) = text.strip_prefix("content-length:") {
                length = value.trim().parse()?;
            }
        }
        body.resize(length, 0);
        stream.read_exact(&mut body).await?;
        let delay = on_request(&body);
        // Even a sleep of zero would wait for the timer's next tick.
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
    }
}

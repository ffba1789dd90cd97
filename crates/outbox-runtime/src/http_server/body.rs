//! Reads request bodies, with limits on their size and on the time that they take to arrive.

use std::time::Duration;

use axum::body::Body;
use futures_util::StreamExt;
use tokio::time::timeout;

const MAX_BODY_BYTES: usize = 1 << 20;

/// How much of a rejected body is still read. Most clients send the whole body before they read the response,
/// so closing the connection earlier would give them a connection reset instead of the error.
const MAX_DISCARDED_BYTES: usize = 64 << 20;

const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a body was not read.
#[derive(Debug, thiserror::Error)]
#[expect(clippy::exhaustive_enums, reason = "each case needs its own HTTP status")]
pub enum BodyError {
    /// The body exceeds the size limit.
    #[error("the request body is larger than 1 MiB")]
    TooLarge,
    /// The body was incomplete or late, for this reason.
    #[error("cannot read the request body: {0}; check Content-Length, and send the request again")]
    Unreadable(String),
}

/// Returns the whole body.
///
/// # Errors
///
/// Fails if the body is too large, incomplete or late.
pub async fn read(body: Body) -> Result<Vec<u8>, BodyError> {
    read_at_most(body, MAX_BODY_BYTES).await
}

/// Reads the body of a rejected request without storing it.
pub async fn discard(body: Body) {
    let _ = read_at_most(body, 0).await;
}

async fn read_at_most(body: Body, limit: usize) -> Result<Vec<u8>, BodyError> {
    let (mut chunks, mut bytes, mut length) = (body.into_data_stream(), Vec::new(), 0);
    let reading = timeout(READ_TIMEOUT, async {
        while length <= MAX_DISCARDED_BYTES
            && let Some(chunk) = chunks.next().await.transpose()?
        {
            length += chunk.len();
            if length <= limit {
                bytes.extend_from_slice(&chunk);
            }
        }
        Ok::<(), axum::Error>(())
    });
    let cause = match reading.await {
        _ if length > limit => return Err(BodyError::TooLarge),
        Ok(Ok(())) => return Ok(bytes),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("it did not arrive within {READ_TIMEOUT:?}"),
    };
    Err(BodyError::Unreadable(cause))
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures_util::stream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_endless_and_stalled_bodies_are_rejected() {
        assert!(read(vec![0; MAX_BODY_BYTES].into()).await.is_ok());
        assert!(matches!(read(vec![0; MAX_BODY_BYTES + 1].into()).await, Err(BodyError::TooLarge)));

        let endless = stream::repeat_with(|| io::Result::Ok(vec![0_u8; 1 << 16]));
        assert!(matches!(read(Body::from_stream(endless)).await, Err(BodyError::TooLarge)));

        let stalled = Body::from_stream(stream::pending::<io::Result<String>>());
        assert!(read(stalled).await.unwrap_err().to_string().contains("did not arrive within 10s"));
    }
}

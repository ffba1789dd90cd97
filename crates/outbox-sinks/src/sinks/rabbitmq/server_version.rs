//! Reads the server version from the `connection.start` frame, which lapin does not expose.

use lapin::uri::{AMQPScheme, AMQPUri};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// The bytes that a client sends to open an AMQP 0.9.1 connection.
const PROTOCOL_HEADER: &[u8] = b"AMQP\x00\x00\x09\x01";

/// A read limit that exceeds the size of any real `connection.start` frame.
const MAX_FRAME_BYTES: usize = 64 * 1024;

/// Returns the server version, or `None` if the version cannot be read. Always returns `None` for a TLS URL,
/// to avoid an extra TLS handshake.
pub(super) async fn version(uri: &AMQPUri, deadline: Instant) -> Option<String> {
    if uri.scheme == AMQPScheme::AMQPS {
        return None;
    }
    let frame = timeout_at(deadline, read_start_frame(uri)).await.ok()?.ok()?;
    find(&frame, b"\x07versionS")
}

/// Connects and returns the payload of the server's first frame, `connection.start`.
async fn read_start_frame(uri: &AMQPUri) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect((uri.authority.host.as_str(), uri.authority.port)).await?;
    stream.write_all(PROTOCOL_HEADER).await?;
    let mut head = [0; 7];
    stream.read_exact(&mut head).await?;
    let [_, _, _, size @ ..] = head;
    let size = usize::try_from(u32::from_be_bytes(size)).unwrap_or(MAX_FRAME_BYTES).min(MAX_FRAME_BYTES);
    let mut payload = vec![0; size];
    stream.read_exact(&mut payload).await?;
    Ok(payload)
}

/// Returns the string value that follows `key` in an encoded AMQP field table.
fn find(table: &[u8], key: &[u8]) -> Option<String> {
    let at = table.windows(key.len()).position(|window| window == key)? + key.len();
    let (length, rest) = table.get(at..)?.split_first_chunk::<4>()?;
    let text = rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    String::from_utf8(text.to_vec()).ok()
}

#[test]
fn the_version_is_parsed_from_the_start_frame() {
    let table = b"\x07productS\x00\x00\x00\x08RabbitMQ\x07versionS\x00\x00\x00\x063.10.8\x08platform";
    assert_eq!(find(table, b"\x07versionS").as_deref(), Some("3.10.8"));
    assert_eq!(find(&table[..30], b"\x07versionS"), None);
}

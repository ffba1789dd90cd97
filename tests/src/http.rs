//! Sends HTTP requests to a relay's listeners.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::Result;

use crate::HANG_TIMEOUT;
use crate::brokers::free_port;

/// The token for the console and the worker API, and a file that contains it.
pub const TOKEN: &str = include_str!("token.txt");
pub const TOKEN_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/token.txt");

/// Returns the variable that gives the console [`TOKEN`].
pub fn console_token() -> (&'static str, String) {
    ("OUTBOX_CONSOLE__TOKEN_FILE", TOKEN_FILE.to_owned())
}

pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

pub fn scrape(address: &str) -> Result<String> {
    get(address, "/metrics")
}

/// Sends a GET request with [`TOKEN`], and returns the whole response, including the status line and headers.
pub fn get(address: &str, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(HANG_TIMEOUT))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {TOKEN}\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}

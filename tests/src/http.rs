//! Sends HTTP requests to a relay's listeners.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::Result;

use crate::HANG_TIMEOUT;
use crate::brokers::free_port;

pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

pub fn scrape(address: &str) -> Result<String> {
    get(address, "/metrics")
}

/// Sends a GET request, and returns the whole response, including the status line and headers.
pub fn get(address: &str, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(HANG_TIMEOUT))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}

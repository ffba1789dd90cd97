//! Uses the web console over HTTP, as a browser without scripts would.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};

use crate::HANG_TIMEOUT;
use crate::fixture::Fixture;
use crate::http::{TOKEN, console_token, free_address};
use crate::process::{Relay, STARTUP_TIMEOUT, wait_until};

/// A running `outbox console --actions`.
pub struct ConsoleProcess {
    pub address: String,
    _process: Relay,
}

/// The page at the end of a request's redirects.
pub struct Page {
    pub path: String,
    pub status: u16,
    pub html: String,
}

impl ConsoleProcess {
    pub fn start(fixture: &mut Fixture) -> Result<Self> {
        let address = free_address()?;
        fixture.environment.push(console_token());
        let process = fixture.start(&["console", "--actions", "--listen", &address])?;
        wait_until("the console", STARTUP_TIMEOUT, || TcpStream::connect(&address).is_ok())
            .with_context(|| process.log())?;
        Ok(Self { address, _process: process })
    }

    pub fn open(&self, path: &str) -> Result<Page> {
        self.request("GET", path, "")
    }

    /// Sends the fields of a form to `/do`.
    pub fn send(&self, form: &str) -> Result<Page> {
        self.request("POST", "/do", form)
    }

    fn request(&self, method: &str, path: &str, body: &str) -> Result<Page> {
        let (address, length) = (&self.address, body.len());
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(HANG_TIMEOUT))?;
        write!(
            stream,
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nOrigin: http://{address}\r\nAuthorization: Bearer {TOKEN}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {length}\r\n\r\n{body}"
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, html) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
        if let Some(next) = head.lines().find_map(|line| line.strip_prefix("location: ")) {
            return self.open(next);
        }
        let status = head.split(' ').nth(1).context("the response has no status")?.parse()?;
        Ok(Page { path: path.to_owned(), status, html: html.to_owned() })
    }
}

impl Page {
    /// Returns the unescaped text between each `start` and the next `end`.
    pub fn between(&self, start: &str, end: &str) -> Vec<String> {
        between(&self.html, start, end)
    }

    pub fn heading(&self) -> String {
        self.between("<h1>", "</h1>").concat()
    }

    /// Returns the encoded hidden fields of the page's only form whose action is `what`.
    pub fn form(&self, what: &str) -> Result<String> {
        let wanted = format!("name=\"what\" value=\"{what}\"");
        let forms: Vec<_> = self.html.split("<form").filter(|form| form.contains(&wanted)).collect();
        ensure!(forms.len() == 1, "{} forms for {what} in: {}", forms.len(), self.html);
        let inputs = between(forms[0], "type=\"hidden\" name=\"", "\">");
        let fields = inputs.iter().filter_map(|input| input.split_once("\" value=\""));
        Ok(form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish())
    }
}

fn between(html: &str, start: &str, end: &str) -> Vec<String> {
    let entities =
        [("&#x27;", "'"), ("&#x2f;", "/"), ("&quot;", "\""), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
    let unescape =
        |html: &str| entities.iter().fold(html.to_owned(), |text, (from, to)| text.replace(from, to));
    html.split(start).skip(1).filter_map(|rest| Some(unescape(rest.split_once(end)?.0))).collect()
}

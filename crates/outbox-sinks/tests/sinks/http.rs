//! Tests the HTTP sink against a scripted local receiver.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::common::{advance_clock_to, event, messages, refusal, soon};
use outbox_sinks::{Answer, Cause, Progress, SendResult, Sink, SinkSpec};
use outbox_store::Event;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout};

/// What the receiver does with a request.
enum Reply {
    /// Responds with this status and these header lines.
    Status(u16, &'static str),
    /// Responds with 200, or with 503 if more than this many requests are in flight.
    AtMost(usize),
    /// Sends no response and waits for the client to disconnect.
    Silence,
    /// Closes the connection.
    Close,
    /// Responds with 200, then closes the connection when the next request arrives on it.
    Last,
}

#[derive(Default)]
struct RequestLog {
    /// Request lines and headers, in lower case.
    heads: Mutex<Vec<String>>,
    /// Aggregate ids, in order of arrival.
    keys: Mutex<Vec<String>>,
    /// The keys of requests that are waiting for a response.
    in_flight: Mutex<Vec<String>>,
    /// The peak number of requests in flight, in total and for a single key.
    peak: Mutex<(usize, usize)>,
    /// The number of connections that the client closed while waiting for a response.
    abandoned: Mutex<usize>,
    changed: Notify,
}

impl RequestLog {
    fn count(&self) -> usize {
        self.keys.lock().unwrap().len()
    }

    fn arrived(&self, key: &str) {
        self.keys.lock().unwrap().push(key.to_owned());
        let mut in_flight = self.in_flight.lock().unwrap();
        in_flight.push(key.to_owned());
        let of_key = in_flight.iter().filter(|one| *one == key).count();
        let mut peak = self.peak.lock().unwrap();
        *peak = (peak.0.max(in_flight.len()), peak.1.max(of_key));
        self.changed.notify_waiters();
    }

    fn answered(&self, key: &str) {
        let mut in_flight = self.in_flight.lock().unwrap();
        let at = in_flight.iter().position(|one| one == key).unwrap();
        in_flight.remove(at);
    }

    async fn until(&self, what: &str, is: impl Fn(&Self) -> bool) {
        let wait = async {
            loop {
                let changed = self.changed.notified();
                if is(self) {
                    return;
                }
                let _ = timeout(Duration::from_millis(50), changed).await;
            }
        };
        timeout(Duration::from_secs(30), wait)
            .await
            .unwrap_or_else(|_| panic!("timed out waiting until {what}"));
    }
}

/// Starts a receiver that calls `script` with each event's key to choose the reply.
async fn receiver(script: impl Fn(&str) -> Reply + Send + Sync + 'static) -> (String, Arc<RequestLog>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let (log, script) = (Arc::new(RequestLog::default()), Arc::new(script));
    let shared = Arc::clone(&log);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (log, script) = (Arc::clone(&shared), Arc::clone(&script));
            tokio::spawn(async move { serve(stream, &log, &*script).await });
        }
    });
    (url, log)
}

async fn serve(mut stream: TcpStream, log: &RequestLog, script: &impl Fn(&str) -> Reply) {
    let mut buffer = Vec::new();
    while let Some((head, key)) = read_request(&mut stream, &mut buffer).await {
        log.heads.lock().unwrap().push(head);
        log.arrived(&key);
        let reply = match script(&key) {
            Reply::AtMost(limit) if log.in_flight.lock().unwrap().len() > limit => {
                log.answered(&key);
                if stream.write_all(b"HTTP/1.1 503 X\r\ncontent-length: 0\r\n\r\n").await.is_err() {
                    return;
                }
                continue;
            }
            Reply::AtMost(_) => Reply::Status(200, ""),
            reply => reply,
        };
        let is_last = matches!(reply, Reply::Last);
        match if is_last { Reply::Status(200, "") } else { reply } {
            Reply::AtMost(_) | Reply::Close | Reply::Last => return,
            Reply::Silence => {
                let _ = stream.read(&mut [0]).await;
                *log.abandoned.lock().unwrap() += 1;
                log.changed.notify_waiters();
                return;
            }
            Reply::Status(status, headers) => {
                // Delay the response, so that the test can detect requests that are wrongly sent
                // concurrently.
                tokio::time::sleep(Duration::from_millis(2)).await;
                log.answered(&key);
                let head = format!("HTTP/1.1 {status} X\r\ncontent-length: 2\r\n{headers}\r\nok");
                if stream.write_all(head.as_bytes()).await.is_err() {
                    return;
                }
                if is_last {
                    let _ = stream.read(&mut [0]).await;
                    return;
                }
            }
        }
    }
}

/// Reads a request and returns its header section and body. In these tests, the body is the event's key.
async fn read_request(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> Option<(String, String)> {
    loop {
        if let Some(end) = buffer.windows(4).position(|four| four == b"\r\n\r\n") {
            let head = String::from_utf8_lossy(&buffer[..end]).to_lowercase();
            let length =
                head.lines().find_map(|line| line.strip_prefix("content-length: "))?.parse::<usize>().ok()?;
            if buffer.len() >= end + 4 + length {
                let body = buffer[end + 4..end + 4 + length].to_vec();
                buffer.drain(..end + 4 + length);
                return Some((head, String::from_utf8(body).ok()?));
            }
        }
        if stream.read_buf(buffer).await.ok()? == 0 {
            return None;
        }
    }
}

fn sink(url: &str, more: &str) -> Arc<dyn Sink> {
    let json = format!(r#"{{"type": "http", "url": "{url}", "allow_private_addresses": true{more}}}"#);
    serde_json::from_str::<SinkSpec>(&json).unwrap().build("hook").unwrap()
}

/// Creates one event for each of `keys`. The key is also used as the payload.
fn events(keys: &[&'static str]) -> Vec<Event> {
    (1..).zip(keys).map(|(seq, key)| event(seq, key, key)).collect()
}

fn acked() -> Answer {
    Answer::Acked { receipt: Some("200".to_owned()) }
}

#[tokio::test]
async fn each_event_gets_a_result_with_one_in_flight_per_key() {
    let (url, log) = receiver(|key| Reply::Status(if key == "b" { 422 } else { 200 }, "")).await;
    let events = events(&["a", "b", "a", "b", "c", "a"]);
    let answers = sink(&url, "").publish(&messages(&events), soon()).await;
    let refused = refusal(&answers[1]);
    assert_eq!((refused.cause, refused.error.as_str()), (Cause::Message, "HTTP 422 Unprocessable Entity"));
    for index in [0, 2, 4, 5] {
        assert_eq!(answers[index], acked(), "{index}");
    }
    assert_eq!(answers[3], Answer::Unsent, "an earlier event with the same key failed");
    assert_eq!(log.count(), 5);
    assert_eq!(log.peak.lock().unwrap().1, 1, "only one event per key may be in flight");
}

#[tokio::test]
async fn a_server_error_is_a_sink_failure_only_if_no_event_is_accepted() {
    let (url, _) = receiver(|key| Reply::Status(if key == "poison" { 500 } else { 200 }, "")).await;
    let sink = sink(&url, r#", "concurrency": 1"#);
    let later = events(&["poison", "a"]);
    let answers = sink.publish(&messages(&later), soon()).await;
    assert_eq!(refusal(&answers[0]).cause, Cause::Destination, "only this event is postponed");
    assert_eq!(answers[1], acked());

    let last = events(&["a", "poison"]);
    let answers = sink.publish(&messages(&last), soon()).await;
    assert_eq!(answers[0], acked());
    assert_eq!(refusal(&answers[1]).cause, Cause::Destination);

    let alone = events(&["poison", "poison"]);
    let answers = sink.publish(&messages(&alone), soon()).await;
    assert_eq!(refusal(&answers[0]).cause, Cause::Sink);
    assert_eq!(answers[1], Answer::Unsent);
}

#[tokio::test]
async fn persistent_throttling_stops_the_batch() {
    let (url, log) = receiver(|_| Reply::Status(429, "retry-after: 7\r\n")).await;
    let sink = sink(&url, r#", "concurrency": 1"#);
    let first = events(&["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"]);
    let answers = sink.publish(&messages(&first), soon()).await;
    for answer in &answers[..10] {
        let refused = refusal(answer);
        assert_eq!((refused.cause, refused.retry_after), (Cause::Sink, Some(Duration::from_secs(7))));
    }
    assert_eq!(answers[10..], [Answer::Unsent, Answer::Unsent], "ten rejections stop the batch");
    assert_eq!(log.count(), 10);
    let answers = sink.publish(&messages(&first[10..]), soon()).await;
    assert_eq!(refusal(&answers[0]).retry_after, Some(Duration::from_secs(7)));
    assert_eq!(answers[1], Answer::Unsent);
    assert_eq!(log.count(), 11, "the next batch stops after one rejection");
}

#[tokio::test]
async fn throttling_can_apply_to_a_single_event() {
    for status in [408, 425, 429] {
        let script = move |key: &str| Reply::Status(if key == "limited" { status } else { 200 }, "");
        let (url, _) = receiver(script).await;
        let sink = sink(&url, r#", "concurrency": 1"#);
        let among_others = ["limited", "a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
        for (keys, cause) in [(&among_others[..], Cause::Destination), (&["limited"], Cause::Sink)] {
            let answers = sink.publish(&messages(&events(keys)), soon()).await;
            assert_eq!(refusal(&answers[0]).cause, cause, "{status} for {keys:?}");
            assert!(answers[1..].iter().all(Answer::is_acked), "{answers:?}");
        }
    }
}

#[tokio::test]
async fn an_overloaded_receiver_gets_fewer_requests_and_no_attempt_is_counted() {
    let (url, log) = receiver(|_| Reply::AtMost(4)).await;
    let sink = sink(&url, "");
    let mut left: Vec<Event> = (1..=400).map(|seq| event(seq, &format!("k{seq}"), "x")).collect();
    while !left.is_empty() {
        let answers = sink.publish(&messages(&left), soon()).await;
        let is_misclassified = |answer: &Answer| matches!(answer, Answer::Refused(refusal) if refusal.cause != Cause::Destination);
        assert!(!answers.iter().any(is_misclassified), "{answers:?}");
        let mut answers = answers.iter();
        left.retain(|_| !answers.next().unwrap().is_acked());
    }
    assert!(log.count() < 600, "{} requests for 400 events", log.count());
}

#[tokio::test]
async fn a_success_with_malformed_or_many_headers_is_accepted() {
    let many: &str = "set-cookie: a=b\r\n".repeat(500).leak();
    for headers in
        ["folded: a;\r\n  b\r\n", "space : a\r\n", "no colon\r\n", "a(b): c\r\n", "a: \x01\r\n", many]
    {
        let (url, log) = receiver(move |_| Reply::Status(200, headers)).await;
        assert_eq!(
            sink(&url, "").publish(&messages(&events(&["a"])), soon()).await,
            [acked()],
            "{headers:?}"
        );
        assert_eq!(log.count(), 1, "{headers:?}");
    }
}

#[tokio::test]
async fn a_response_that_cannot_be_parsed_causes_no_immediate_resend() {
    let (url, log) = receiver(|_| Reply::Status(200, "content-length: 3\r\n")).await;
    let answers = sink(&url, "").publish(&messages(&events(&["a"])), soon()).await;
    let error = &refusal(&answers[0]).error;
    assert!(error.contains("cannot parse the response") && error.contains("content-length"), "{error}");
    assert_eq!(log.count(), 1);
}

#[tokio::test]
async fn redirects_are_not_followed() {
    let (url, log) = receiver(|_| Reply::Status(307, "location: /elsewhere\r\n")).await;
    let answers = sink(&url, "").publish(&messages(&events(&["a"])), soon()).await;
    let refused = refusal(&answers[0]);
    assert_eq!(refused.cause, Cause::Destination);
    assert!(refused.error.contains("307") && refused.error.contains("`url`"), "{}", refused.error);
    assert_eq!(log.count(), 1);
}

#[tokio::test]
async fn an_unreachable_receiver_is_a_sink_failure() {
    let sink = sink("http://127.0.0.1:1/hook?key=hunter2", r#", "concurrency": 1"#);
    let answers = sink.publish(&messages(&events(&["a", "b"])), soon()).await;
    let refused = refusal(&answers[0]);
    assert_eq!((refused.cause, refused.silent), (Cause::Sink, false));
    let origin = "cannot connect to http://127.0.0.1:1";
    assert!(refused.error.contains(origin) && refused.error.contains("refused"), "{}", refused.error);
    assert!(!refused.error.contains("hunter2"), "{}", refused.error);
    assert_eq!(answers[1], Answer::Unsent);
    assert!(sink.check(soon()).await.unwrap_err().contains(origin));
    assert!(sink.reach(soon()).await.unwrap_err().contains(origin));
}

/// Delivery must not depend on the receiver supporting HEAD requests.
#[tokio::test]
async fn the_connectivity_check_ignores_the_response() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sink = sink(&format!("http://{}/", listener.local_addr().unwrap()), r#", "connect_timeout": "1h""#);
    // The receiver responds with an error, closes the connection, or stays silent.
    for response in [Some("HTTP/1.1 503 X\r\n\r\n"), Some("not HTTP\r\n"), Some(""), None] {
        let deadline = soon();
        let receiver = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            match response {
                Some(response) => {
                    stream.write_all(response.as_bytes()).await.unwrap();
                    stream.shutdown().await.unwrap();
                }
                None => advance_clock_to(deadline).await,
            }
            stream
        };
        assert_eq!(tokio::join!(sink.reach(deadline), receiver).0, Ok(()), "{response:?}");
    }
}

#[tokio::test]
async fn a_lost_connection_is_retried_once_and_then_classified() {
    let (url, log) = receiver(|key| if key == "a" { Reply::Close } else { Reply::Status(200, "") }).await;
    let sink = sink(&url, r#", "concurrency": 1"#);
    let answers = sink.publish(&messages(&events(&["a", "b"])), soon()).await;
    let refused = refusal(&answers[0]);
    assert_eq!((refused.cause, refused.silent), (Cause::Destination, true), "{}", refused.error);
    assert!(refused.error.contains("connection lost"), "{}", refused.error);
    assert_eq!(answers[1], acked());
    assert_eq!(*log.keys.lock().unwrap(), ["a", "a", "b"]);

    let answers = sink.publish(&messages(&events(&["a"])), soon()).await;
    let refused = refusal(&answers[0]);
    assert_eq!((refused.cause, refused.silent), (Cause::Sink, true), "no event was accepted");
}

#[tokio::test]
async fn delivery_succeeds_after_one_lost_connection() {
    let lost = AtomicBool::new(false);
    let reply = move |_: &str| match lost.swap(true, Ordering::Relaxed) {
        true => Reply::Status(200, ""),
        false => Reply::Close,
    };
    let (url, log) = receiver(reply).await;
    assert_eq!(sink(&url, "").publish(&messages(&events(&["a"])), soon()).await, [acked()]);
    assert_eq!(log.count(), 2);
}

/// If one idle connection was closed, the others probably were too, so the retry must use a new connection.
#[tokio::test]
async fn delivery_succeeds_after_the_receiver_closes_idle_connections() {
    let (url, _) = receiver(|_| Reply::Last).await;
    let sink = sink(&url, "");
    let answers = sink.publish(&messages(&events(&["a", "b", "c", "d"])), soon()).await;
    assert_eq!(answers, [acked(), acked(), acked(), acked()]);
    assert_eq!(sink.publish(&messages(&events(&["e"])), soon()).await, [acked()]);
}

/// The relay stops a batch when too little of its time is left for another request.
#[tokio::test]
async fn a_stopped_batch_finishes_its_request_and_starts_no_other() {
    let progress = Progress::new(soon());
    let stopping = progress.clone();
    let (url, log) = receiver(move |_| {
        stopping.stop();
        Reply::Status(200, "")
    })
    .await;
    let reports =
        sink(&url, r#", "concurrency": 1"#).deliver(&messages(&events(&["a", "b", "a"])), &progress).await;
    assert!(reports[0].seen.is_accepted(), "{reports:?}");
    assert!(reports[1..].iter().all(|report| report.seen == SendResult::Unsent), "{reports:?}");
    assert_eq!(log.count(), 1);
}

#[tokio::test]
async fn a_slow_response_is_reported_as_a_timeout() {
    let (url, log) = receiver(|key| if key == "a" { Reply::Silence } else { Reply::Status(200, "") }).await;
    let sink = sink(&url, r#", "concurrency": 1, "request_timeout": "30s""#);
    let time_out_request = async |number: usize| {
        log.until("the request arrives", |log| log.count() >= number).await;
        advance_clock_to(Instant::now() + Duration::from_secs(30)).await;
    };
    let events = events(&["a", "b"]);
    let batch = messages(&events);
    let (answers, ()) = tokio::join!(sink.publish(&batch, soon()), time_out_request(1));
    let refused = refusal(&answers[0]);
    assert_eq!((refused.cause, refused.silent), (Cause::Destination, true));
    assert!(refused.error.contains("request_timeout"), "{}", refused.error);
    assert_eq!(answers[1], acked());
    let (answers, ()) = tokio::join!(sink.publish(&batch[..1], soon()), time_out_request(3));
    assert_eq!(refusal(&answers[0]).cause, Cause::Sink);
    log.until("both connections are closed", |log| *log.abandoned.lock().unwrap() == 2).await;
}

#[tokio::test]
async fn nothing_is_sent_after_the_deadline() {
    let (url, log) = receiver(|_| Reply::Silence).await;
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let sink = sink(&url, r#", "concurrency": 2, "request_timeout": "10m""#);
    let (events, deadline) = (events(&keys), soon());
    let batch = messages(&events);
    let approach_deadline = async {
        log.until("both requests arrive", |log| log.count() >= 2).await;
        advance_clock_to(deadline - Duration::from_millis(100)).await;
    };
    let (answers, ()) = tokio::join!(sink.publish(&batch, deadline), approach_deadline);
    assert_eq!(answers[..2], [Answer::silence(Cause::Sink), Answer::silence(Cause::Sink)]);
    assert!(answers[2..].iter().all(|answer| *answer == Answer::Unsent), "{answers:?}");
    let answers = sink.publish(&batch, deadline).await;
    assert!(answers.iter().all(|answer| *answer == Answer::Unsent));
    log.until("both requests are closed", |log| *log.abandoned.lock().unwrap() == 2).await;
    assert_eq!(log.count(), 2);
}

#[tokio::test]
async fn a_dropped_batch_sends_nothing_more() {
    let (url, log) = receiver(|_| Reply::Silence).await;
    let events = events(&["a", "b", "c", "d", "e", "f", "g", "h"]);
    let sink = sink(&url, r#", "concurrency": 4"#);
    let batch = messages(&events);
    tokio::select! {
        _ = sink.publish(&batch, soon()) => panic!("publish finished without a response"),
        () = log.until("four requests arrive", |log| log.count() == 4) => {}
    }
    log.until("all requests are closed", |log| *log.abandoned.lock().unwrap() == 4).await;
    assert_eq!(log.count(), 4);
}

#[tokio::test]
async fn the_concurrency_limit_is_shared_by_all_batches() {
    let (url, log) = receiver(|_| Reply::Status(200, "")).await;
    let sink = sink(&url, r#", "concurrency": 2"#);
    let (left, right) = (events(&["a", "b", "c", "d"]), events(&["e", "f", "g", "h"]));
    let (left, right) = (messages(&left), messages(&right));
    let (left, right) = tokio::join!(sink.publish(&left, soon()), sink.publish(&right, soon()));
    assert!(left.iter().chain(&right).all(Answer::is_acked));
    assert!(log.peak.lock().unwrap().0 <= 2, "{:?}", log.peak);
}

fn behind_a_proxy(url: &str, proxy: &str) -> Arc<dyn Sink> {
    let json = format!(r#"{{"type": "http", "url": "{url}", "proxy": "{proxy}"}}"#);
    serde_json::from_str::<SinkSpec>(&json).unwrap().build("hook").unwrap()
}

/// The host name cannot be resolved, so this passes only if the sink leaves resolution to the proxy.
#[tokio::test]
async fn a_proxy_receives_the_full_url_and_credentials() {
    let (url, log) = receiver(|_| Reply::Status(200, "")).await;
    let proxy = url.replace("http://", "http://user:hunter2@").replace("/hook", "");
    let sink = behind_a_proxy("http://receiver.invalid/hook?room=7", &proxy);
    let events = events(&["a", "b"]);
    assert_eq!(sink.publish(&messages(&events), soon()).await, [acked(), acked()]);
    for head in log.heads.lock().unwrap().iter() {
        assert!(head.starts_with("post http://receiver.invalid/hook?room=7 http/1.1\r\n"), "{head}");
        assert!(
            head.contains("host: receiver.invalid") && head.contains("proxy-authorization: basic "),
            "{head}"
        );
    }
    assert_eq!(log.count(), 2);
}

#[tokio::test]
async fn a_failed_proxy_tunnel_is_a_sink_failure() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = format!("http://user:hunter2@{}", listener.local_addr().unwrap());
    let answers = tokio::spawn(async move {
        let mut heads = Vec::new();
        for answer in ["HTTP/1.1 407 Proxy Authentication Required", "HTTP/1.1 502 Bad Gateway"] {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                stream.read_buf(&mut head).await.unwrap();
            }
            heads.push(String::from_utf8(head).unwrap());
            stream.write_all(format!("{answer}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
        }
        heads
    });
    let sink = behind_a_proxy("https://receiver.invalid/hook", &proxy);
    let events = events(&["a"]);
    for _ in 0..2 {
        let answers = sink.publish(&messages(&events), soon()).await;
        let refused = refusal(&answers[0]);
        assert_eq!((refused.cause, refused.silent), (Cause::Sink, false), "{}", refused.error);
        assert!(refused.error.contains("https://receiver.invalid"), "{}", refused.error);
        assert!(refused.error.contains("prox") || refused.error.contains("tunnel"), "{}", refused.error);
        assert!(!refused.error.contains("hunter2"), "{}", refused.error);
    }
    for head in answers.await.unwrap() {
        assert!(head.starts_with("CONNECT receiver.invalid:443 HTTP/1.1\r\n"), "{head}");
    }
}

#[tokio::test]
async fn private_addresses_are_rejected_by_default() {
    for url in [
        "http://127.0.0.1/",
        "http://127.1/",
        "http://2130706433/",
        "http://[::1]/",
        "http://localhost:8080/",
    ] {
        let config: SinkSpec =
            serde_json::from_str(&format!(r#"{{"type": "http", "url": "{url}"}}"#)).unwrap();
        let error = config.build("hook").err().expect(url);
        assert!(
            error.starts_with("sinks.hook: `url`") && error.contains("allow_private_addresses"),
            "{error}"
        );
    }
}

#[test]
fn the_error_names_the_invalid_option() {
    for (options, expected) in [
        (r#""url": "example.com""#, "https://host/path"),
        (r#""url": "ftp://example.com""#, "`ftp`"),
        (r#""url": "https://example.com", "concurrency": 0"#, "`concurrency` = 0"),
        (r#""url": "https://example.com", "request_timeout": "0s""#, "`request_timeout`"),
        (r#""url": "https://example.com", "proxy": "socks5://x:1""#, "`proxy`"),
        (r#""url": "http://example.com", "ca_file": "/nowhere.pem""#, "`ca_file`"),
        (r#""url": "https://example.com", "cert_file": "/nowhere.pem""#, "`key_file`"),
        (r#""url": "https://example.com", "signing_secret": "x""#, "whsec_"),
    ] {
        let config: SinkSpec = serde_json::from_str(&format!(r#"{{"type": "http", {options}}}"#)).unwrap();
        let error = config.build("hook").err().expect(options);
        assert!(error.starts_with("sinks.hook: ") && error.contains(expected), "{error}");
    }
    let unknown = serde_json::from_str::<SinkSpec>(r#"{"type": "http", "url": "x", "timeout": "1s"}"#);
    assert!(unknown.unwrap_err().to_string().contains("`request_timeout`"));
}

#[tokio::test]
async fn check_reports_a_lost_connection() {
    let (url, _) = receiver(|_| Reply::Status(200, "")).await;
    // This receiver closes the connection on HEAD. The check must report that instead of waiting.
    let found = sink(&url, "").check(soon()).await.unwrap_err();
    assert!(found.contains("connection lost"), "{found}");
}

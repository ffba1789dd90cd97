//! Tests that the stdout sink never blocks past its deadline and never merges lines when writing to a pipe.

use std::io::{PipeReader, pipe, read_to_string};

use crate::common::{event, messages, send, soon};
use outbox_sinks::stdout::Stdout;
use outbox_sinks::{ErrorKind, SendResult};
use outbox_store::Event;
use tokio::time::{Duration, Instant};

/// Enough events to overflow a pipe's buffer.
const EVENT_COUNT: i64 = 2000;

fn piped() -> (Stdout, PipeReader) {
    let (reader, writer) = pipe().unwrap();
    (Stdout::on(writer.into()), reader)
}

fn many() -> Vec<Event> {
    (0..EVENT_COUNT).map(|seq| event(seq, "a", "{}")).collect()
}

fn whole_lines(text: &str) -> usize {
    text.lines().filter(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()).count()
}

#[tokio::test]
async fn every_line_arrives_through_a_pipe_that_is_read_slowly() {
    let (sink, reader) = piped();
    let read = std::thread::spawn(move || read_to_string(reader).unwrap());
    let events = many();
    assert!(send(&sink, &messages(&events), soon()).await.iter().all(SendResult::is_accepted));
    drop(sink);
    assert_eq!(whole_lines(&read.join().unwrap()), events.len());
}

#[tokio::test]
async fn a_stalled_reader_causes_a_timeout_without_corrupting_later_lines() {
    let (sink, reader) = piped();
    let events = many();
    let answers = send(&sink, &messages(&events), Instant::now() + Duration::from_millis(200)).await;
    let acked = answers.iter().take_while(|answer| answer.is_accepted()).count();
    assert!(acked < events.len());
    assert!(matches!(answers[acked], SendResult::Silent { .. } | SendResult::Unsent));
    assert!(answers[acked + 1..].iter().all(|answer| *answer == SendResult::Unsent));
    let read = std::thread::spawn(move || read_to_string(reader).unwrap());
    assert!(send(&sink, &messages(&events[..3]), soon()).await.iter().all(SendResult::is_accepted));
    drop(sink);
    assert_eq!(whole_lines(&read.join().unwrap()), acked + 3);
}

/// The relay cancels unfinished batches at shutdown. The writer thread must then stop waiting for the full
/// pipe, or the process could not exit.
#[test]
fn a_cancelled_batch_stops_waiting_for_a_full_pipe() {
    const HOUR: Duration = Duration::from_secs(3600);
    const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
    let (sink, _reader) = piped();
    let events = many();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let batch = messages(&events);
        let publish = send(&sink, &batch, Instant::now() + HOUR);
        let given_up = tokio::time::timeout(Duration::from_millis(500), publish).await;
        assert!(given_up.is_err(), "publish finished although the pipe is full");
    });
    let began = std::time::Instant::now();
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    assert!(began.elapsed() < SHUTDOWN_TIMEOUT, "the writer thread did not exit");
}

#[tokio::test]
async fn a_closed_pipe_is_a_sink_failure() {
    let (sink, reader) = piped();
    drop(reader);
    let events = many();
    let answers = send(&sink, &messages(&events[..2]), soon()).await;
    assert!(matches!(&answers[0], SendResult::Refused(error) if error.about == ErrorKind::Sink));
    assert_eq!(answers[1], SendResult::Unsent);
}

//! A batch on its way.

use std::time::Duration;

use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::{Instant, timeout_at};

use super::connection::{Event, Lent};
use super::schedule::{Ending, Run, fatal_complaint};
use super::{Kafka, Topic, check};
use crate::{ErrorKind, Message, Progress, Report};

/// How long the reports of purged messages may take.
const PURGE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a topic that was there before may be unknown to the broker that is asked, which may have just started.
const PATIENCE: Duration = Duration::from_secs(2);

impl Kafka {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let began = Instant::now();
        let mut run = Run::new(batch, self.records, began);
        let left = progress.deadline().saturating_duration_since(began);
        let Some(first) = batch.first().filter(|_| !progress.is_over()) else {
            return run.reports(&Ending::default());
        };
        let mut producer = match self.pool.lend(first.queue, left) {
            Ok(producer) => producer,
            Err(error) => {
                run.refuse_all(&error.into());
                return run.reports(&Ending::default());
            }
        };
        let end = producer.end(progress.deadline());
        self.look_up_topics(&mut run, &mut producer, end).await;
        let fatal = send(&mut run, &mut producer, progress, end).await;
        self.doubt(&run);
        run.reports(&Ending { fatal, trouble: producer.trouble() })
    }

    /// Looks up each topic that has not proved itself, so that one that does not exist is known before anything waits
    /// for it.
    async fn look_up_topics(&self, run: &mut Run<'_>, producer: &mut Lent<'_>, end: Instant) {
        for topic in run.topics() {
            let known = self.topics().get(topic).copied();
            if known.is_some_and(|known| !known.is_doubtful) {
                continue;
            }
            let now = Instant::now();
            // The other topics of the batch need time too.
            let patience = PATIENCE.min(end.saturating_duration_since(now) / 4);
            let believe = if known.is_some() { now + patience } else { now };
            match check::find(producer, &self.pool.config(), self.creation, topic, believe, end).await {
                Ok(partitions) => {
                    // One that was just created may have none yet.
                    let found = Topic { partitions, is_doubtful: partitions == 0 };
                    self.topics().insert(topic.to_owned(), found);
                }
                Err(complaint) => {
                    if complaint.about == ErrorKind::Place {
                        self.topics().remove(topic);
                    }
                    run.refuse_topic(topic, &complaint);
                }
            }
        }
    }

    fn doubt(&self, run: &Run<'_>) {
        let mut topics = self.topics();
        for topic in run.doubtful_topics() {
            if let Some(topic) = topics.get_mut(topic) {
                topic.is_doubtful = true;
            }
        }
    }
}

/// Sends what may be sent until everything is answered, the time is over or the producer fails; then nothing is in
/// flight any more. Says why the producer failed.
async fn send(
    run: &mut Run<'_>,
    producer: &mut Lent<'_>,
    progress: &Progress,
    end: Instant,
) -> Option<String> {
    loop {
        let in_time = hand_over(run, producer, progress, end);
        if in_time && producer.outstanding() == 0 {
            return None;
        }
        let event = if in_time { timeout_at(end, producer.event()).await.ok() } else { None };
        let fatal = match event {
            Some(Event::Report(report)) => {
                if let Some((index, report)) = run.report(report) {
                    progress.accepted(index, report);
                }
                None
            }
            Some(Event::Denied(_)) => None,
            Some(Event::Fatal(error)) => Some(error),
            None => {
                purge(run, producer).await;
                return None;
            }
        };
        if fatal.is_some() {
            producer.spend();
            purge(run, producer).await;
            return fatal;
        }
    }
}

/// Puts into the producer's queue what may be sent; false when the time is over.
fn hand_over(run: &mut Run<'_>, producer: &mut Lent<'_>, progress: &Progress, end: Instant) -> bool {
    loop {
        let now = Instant::now();
        if now >= end {
            return false;
        }
        if progress.is_over() {
            // What is under way is still waited for.
            return true;
        }
        let Some((index, topic, message)) = run.next() else { return true };
        match producer.send(index, topic, message) {
            Ok(()) => run.sent(index, now),
            Err(Code::QueueFull) if producer.outstanding() > 0 => {
                run.put_back(index);
                return true;
            }
            Err(Code::Fatal) => {
                producer.spend();
                run.reject(index, fatal_complaint(&producer.fatal()));
            }
            Err(code) => {
                // It takes this topic for missing, or takes nothing at all: the next one will see for itself.
                if code != Code::MessageSizeTooLarge {
                    producer.spend();
                }
                run.not_taken(index, code);
            }
        }
    }
}

/// Takes everything back and waits for each report, so that nothing of this batch is delivered behind a later one.
async fn purge(run: &mut Run<'_>, producer: &mut Lent<'_>) {
    if producer.outstanding() == 0 {
        return;
    }
    producer.purge();
    let end = Instant::now() + PURGE_TIMEOUT;
    while producer.outstanding() > 0 {
        match timeout_at(end, producer.event()).await {
            Ok(Event::Report(report)) => {
                run.report(report);
            }
            Ok(_) => {}
            Err(_) => break,
        }
    }
    run.give_up();
}

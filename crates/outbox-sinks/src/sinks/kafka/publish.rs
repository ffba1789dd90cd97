//! Publishes a batch to Kafka: looks up its topics, sends the messages and collects the delivery reports.

use std::time::Duration;

use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::{Instant, timeout_at};

use super::connection::{Event, PooledProducer};
use super::send_order::{ProducerErrors, SendOrder, fatal_send_error};
use super::{Kafka, Topic, check};
use crate::interface::{ErrorKind, Message, Progress, Report};

/// How long to wait for the delivery reports of purged messages.
const PURGE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long to keep looking up a topic that used to exist but is now reported as missing. A broker that has
/// just started may not know about the topic yet.
const UNKNOWN_TOPIC_GRACE_PERIOD: Duration = Duration::from_secs(2);

impl Kafka {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let began = Instant::now();
        let mut order = SendOrder::new(batch, self.records.clone(), progress.is_ordered(), began);
        let left = progress.deadline().saturating_duration_since(began);
        let Some(first) = batch.first().filter(|_| !progress.is_over()) else {
            return order.reports(&ProducerErrors::default());
        };
        // A late token must leave time for sending, because a timeout can use an attempt.
        let mut producer = match self.pool.checkout(first.queue, left, began + left / 2).await {
            Ok(producer) => producer,
            Err(error) => {
                order.refuse_all(&error.into());
                return order.reports(&ProducerErrors::default());
            }
        };
        let end = producer.end(progress.deadline());
        self.look_up_topics(&mut order, &mut producer, end).await;
        let fatal = send(&mut order, &mut producer, progress, end).await;
        self.update_topics(&order);
        let connect_failed = producer.connect_failed_since(began);
        order.reports(&ProducerErrors { fatal, last_error: producer.last_error(), connect_failed })
    }

    /// Looks up topics that are uncached or stale, so that messages for a missing topic fail early instead of
    /// timing out.
    async fn look_up_topics(
        &self,
        order: &mut SendOrder<'_>,
        producer: &mut PooledProducer<'_>,
        end: Instant,
    ) {
        for topic in order.topics() {
            let known = self.topics().get(topic).copied();
            let has_rejected_batch = known.is_some_and(|known| known.has_rejected_batch);
            if has_rejected_batch {
                order.expect_rejections(topic);
            }
            if known.is_some_and(|known| !known.is_stale) {
                continue;
            }
            let now = Instant::now();
            // Leave time for the other topics in the batch.
            let grace_period = UNKNOWN_TOPIC_GRACE_PERIOD.min(end.saturating_duration_since(now) / 4);
            let retry_until = if known.is_some() { now + grace_period } else { now };
            match check::look_up_topic(producer, &self.pool, self.creation, topic, retry_until, end).await {
                Ok(partitions) => {
                    // A newly created topic may have no partitions yet.
                    let found = Topic { partitions, is_stale: partitions == 0, has_rejected_batch };
                    self.topics().insert(topic.to_owned(), found);
                }
                Err(send_error) => {
                    if send_error.about == ErrorKind::Place {
                        self.topics().remove(topic);
                    }
                    order.refuse_topic(topic, &send_error);
                }
            }
        }
    }

    fn update_topics(&self, order: &SendOrder<'_>) {
        let mut topics = self.topics();
        for topic in order.stale_topics() {
            if let Some(topic) = topics.get_mut(topic) {
                topic.is_stale = true;
            }
        }
        for topic in order.rejecting_topics() {
            if let Some(topic) = topics.get_mut(topic) {
                topic.has_rejected_batch = true;
            }
        }
    }
}

/// Sends messages until all have a delivery report, the deadline passes or the producer fails.
///
/// No message is in flight when this function returns. Returns the producer's fatal error, if any.
async fn send(
    order: &mut SendOrder<'_>,
    producer: &mut PooledProducer<'_>,
    progress: &Progress,
    end: Instant,
) -> Option<String> {
    loop {
        let in_time = enqueue_ready(order, producer, progress, end);
        if in_time && producer.outstanding() == 0 {
            return None;
        }
        let event = if in_time { timeout_at(end, producer.event()).await.ok() } else { None };
        let fatal = match event {
            Some(Event::Report(report)) => {
                if let Some((index, report)) = order.report(report) {
                    progress.accepted(index, report);
                }
                None
            }
            Some(Event::AuthFailed(_)) => None,
            Some(Event::Fatal(error)) => Some(error),
            None => {
                purge(order, producer).await;
                return None;
            }
        };
        if fatal.is_some() {
            producer.retire();
            purge(order, producer).await;
            return fatal;
        }
    }
}

/// Enqueues the messages that are ready to send. Returns `false` if the deadline has passed.
fn enqueue_ready(
    order: &mut SendOrder<'_>,
    producer: &mut PooledProducer<'_>,
    progress: &Progress,
    end: Instant,
) -> bool {
    loop {
        let now = Instant::now();
        if now >= end {
            return false;
        }
        if progress.is_over() {
            // Stop sending, but keep waiting for messages that are in flight.
            return true;
        }
        let Some((index, topic, message)) = order.next() else { return true };
        match producer.send(index, topic, &order.records.key(message), message) {
            Ok(()) => order.sent(index, now),
            Err(Code::QueueFull) if producer.outstanding() > 0 => {
                order.requeue(index);
                return true;
            }
            Err(Code::Fatal) => {
                producer.retire();
                order.reject(index, fatal_send_error(&producer.fatal()));
            }
            Err(code) => {
                // Any error other than an oversized message suggests that the producer is unusable or has
                // cached the topic as missing. Use a new producer for the next batch.
                if code != Code::MessageSizeTooLarge {
                    producer.retire();
                }
                order.enqueue_failed(index, code);
            }
        }
    }
}

/// Removes unacknowledged messages from the producer and waits for their delivery reports. If left in the
/// producer, these messages could reach the broker after a later batch.
async fn purge(order: &mut SendOrder<'_>, producer: &mut PooledProducer<'_>) {
    if producer.outstanding() == 0 {
        return;
    }
    producer.purge();
    let end = Instant::now() + PURGE_TIMEOUT;
    while producer.outstanding() > 0 {
        match timeout_at(end, producer.event()).await {
            Ok(Event::Report(report)) => {
                order.report(report);
            }
            Ok(_) => {}
            Err(_) => break,
        }
    }
    order.time_out_pending();
}

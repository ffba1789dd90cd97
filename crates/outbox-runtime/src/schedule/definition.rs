//! The settings of a schedule, and their validation.

use outbox_schema::{MAX_EVENT_TYPE_BYTES, MAX_PAYLOAD_BYTES, MAX_QUEUE_BYTES, idempotent_id};
use outbox_store::schedules::TickEvent;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::calendar::Calendar;
use crate::settings::name_problem;

/// What a schedule does about the ticks that passed while no process was running it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Missed {
    /// Enqueues only the latest tick, however late it is.
    #[default]
    Latest,
    /// Enqueues the last 1,000 ticks, in order.
    All,
    /// Enqueues only the latest tick, and only if it is less than 60 seconds late.
    Skip,
}

/// What a schedule does if its previous job is still waiting or running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Overlap {
    /// Enqueues the next job anyway. In an ordered queue, it runs after the previous one.
    #[default]
    Allow,
    /// Skips the tick.
    Skip,
}

/// A `[schedules.NAME]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ScheduleOptions {
    /// The cron expression. It is required.
    pub cron: String,
    /// The queue of the events. It is required.
    pub queue: String,
    /// The IANA name of the time zone in which `cron` is evaluated.
    pub timezone: String,
    /// The type of the events. The default is the schedule's name.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub event_type: Option<String>,
    /// The payload of the events, as JSON.
    pub payload: String,
    /// The policy for missed ticks.
    pub missed: Missed,
    /// The policy for overlapping runs.
    pub overlap: Overlap,
}

impl Default for ScheduleOptions {
    fn default() -> Self {
        Self {
            cron: String::new(),
            queue: String::new(),
            timezone: "UTC".to_owned(),
            event_type: None,
            payload: "{}".to_owned(),
            missed: Missed::default(),
            overlap: Overlap::default(),
        }
    }
}

pub(super) fn rfc3339(tick: OffsetDateTime) -> String {
    tick.format(&Rfc3339).unwrap_or_default()
}

/// A schedule whose settings have been checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ValidSchedule {
    /// The name, which identifies the schedule in the database.
    pub name: String,
    /// The settings.
    pub options: ScheduleOptions,
    /// The parsed `cron` and `timezone`.
    pub calendar: Calendar,
}

impl ValidSchedule {
    /// Checks the settings.
    ///
    /// # Errors
    ///
    /// Describes each invalid setting. Each description starts with the setting's name.
    pub fn new(name: &str, options: ScheduleOptions) -> Result<Self, Vec<String>> {
        let ScheduleOptions { cron, queue, timezone, event_type, payload, .. } = &options;
        // The name is also the default type.
        let mut problems = Vec::from_iter(name_problem("name", name, MAX_EVENT_TYPE_BYTES));
        problems.extend(match queue.as_str() {
            "" => Some("queue is missing: name the queue that receives the schedule's events".to_owned()),
            queue => name_problem("queue", queue, MAX_QUEUE_BYTES),
        });
        problems
            .extend(event_type.as_ref().and_then(|text| name_problem("type", text, MAX_EVENT_TYPE_BYTES)));
        if payload.len() > MAX_PAYLOAD_BYTES {
            problems.push(format!("payload is too large: it must be at most {MAX_PAYLOAD_BYTES} bytes long"));
        } else if let Err(error) = serde_json::from_str::<serde::de::IgnoredAny>(payload) {
            problems.push(format!("payload is not JSON ({error}): write it like '{{\"full\": true}}'"));
        }
        let calendar = match cron.as_str() {
            "" => Err(vec!["cron is missing: add an expression such as \"30 2 * * *\"".to_owned()]),
            cron => Calendar::new(cron, timezone),
        };
        match calendar {
            Ok(calendar) if problems.is_empty() => Ok(Self { name: name.to_owned(), options, calendar }),
            calendar => Err([calendar.err().unwrap_or_default(), problems].concat()),
        }
    }

    /// Returns the event for a tick.
    pub(super) fn event(&self, tick: OffsetDateTime) -> TickEvent {
        let (name, options) = (&self.name, &self.options);
        let at = rfc3339(tick);
        let mut event = TickEvent::default();
        // If a restored backup makes a tick fire again, consumers can recognise the duplicate.
        event.id = idempotent_id(&options.queue, &format!("outbox-schedule/{name}/{at}"));
        event.queue.clone_from(&options.queue);
        event.event_type.clone_from(options.event_type.as_ref().unwrap_or(name));
        event.payload.clone_from(&options.payload);
        event.headers = serde_json::json!({ "scheduled-at": at }).to_string();
        event.skip_overlap = options.overlap == Overlap::Skip;
        event
    }
}

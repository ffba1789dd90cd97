//! The settings of a schedule, and their validation.

use std::collections::BTreeMap;

use outbox_schema::{MAX_EVENT_TYPE_BYTES, MAX_PAYLOAD_BYTES, MAX_QUEUE_BYTES, stable_hash};
use outbox_store::schedules::NewRun;
use serde::{Deserialize, Serialize};
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use uuid::Uuid;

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
///
/// Its JSON determines the version of a definition, so a new field must be left out while it has its default value.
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
    /// Overrides the queue's `max_retries` for the schedule's events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_retries: Option<u32>,
}

impl ScheduleOptions {
    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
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
            max_retries: None,
        }
    }
}

pub(super) fn rfc3339(tick: OffsetDateTime) -> String {
    tick.format(&Rfc3339).unwrap_or_default()
}

/// What heartbeats and status reports show of a schedule's definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ScheduleSummary {
    /// The cron expression.
    pub cron: String,
    /// The name of the time zone.
    pub timezone: String,
    /// The queue that receives the events.
    pub queue: String,
    /// A hash of all settings. The stored heartbeats of 0.1.1 may have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl ScheduleSummary {
    /// Describes each schedule.
    #[must_use]
    pub fn by_name(schedules: &[ValidSchedule]) -> BTreeMap<String, Self> {
        schedules.iter().map(|schedule| (schedule.name.clone(), schedule.summary())).collect()
    }

    /// Returns whether the definitions agree, as far as both are known.
    #[must_use]
    pub fn agrees_with(&self, other: &Self) -> bool {
        match (&self.version, &other.version) {
            (Some(own), Some(other)) => own == other,
            _ => (&self.cron, &self.timezone, &self.queue) == (&other.cron, &other.timezone, &other.queue),
        }
    }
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
    /// A hash of the settings.
    pub(super) version: String,
}

impl ValidSchedule {
    /// Checks the settings that a configuration or a program supplies.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Self::new`], and also rejects a cron expression that is easy to misread.
    pub fn unambiguous(name: &str, options: ScheduleOptions) -> Result<Self, Vec<String>> {
        let schedule = Self::new(name, options)?;
        match schedule.calendar.ambiguities() {
            [] => Ok(schedule),
            problems => Err(problems.to_vec()),
        }
    }

    /// Checks the settings, which may be those of a stored definition.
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
        if options.max_retries.is_some_and(|retries| i32::try_from(retries).is_err()) {
            problems.push(format!("max_retries is too large: it must be at most {}", i32::MAX));
        }
        let calendar = match cron.as_str() {
            "" => Err(vec!["cron is missing: add an expression such as \"30 2 * * *\"".to_owned()]),
            cron => Calendar::new(cron, timezone),
        };
        match calendar {
            Ok(calendar) if problems.is_empty() => {
                let version = stable_hash(name, &options.to_json()).to_string();
                Ok(Self { name: name.to_owned(), options, calendar, version })
            }
            calendar => Err([calendar.err().unwrap_or_default(), problems].concat()),
        }
    }

    pub(super) fn summary(&self) -> ScheduleSummary {
        let ScheduleOptions { cron, timezone, queue, .. } = &self.options;
        let (cron, timezone, queue) = (cron.clone(), timezone.clone(), queue.clone());
        ScheduleSummary { cron, timezone, queue, version: Some(self.version.clone()) }
    }

    /// Returns the run for a tick.
    pub(super) fn tick_run(&self, tick: OffsetDateTime) -> NewRun {
        let (name, options, at) = (&self.name, &self.options, rfc3339(tick));
        NewRun {
            // If a restored backup makes a tick fire again, consumers can recognise the duplicate.
            id: stable_hash(&options.queue, &format!("outbox-schedule/{name}/{at}")),
            scheduled_at: tick,
            is_manual: false,
            queue: options.queue.clone(),
            event_type: options.event_type.as_ref().unwrap_or(name).clone(),
            payload: options.payload.clone(),
            headers: json!({ "scheduled-at": at }).to_string(),
            max_retries: options.max_retries,
        }
    }

    /// Returns the run that an operator requests at `now`.
    pub(super) fn manual_run(&self, now: OffsetDateTime) -> NewRun {
        let at = now.truncate_to_second();
        let headers = json!({ "scheduled-at": rfc3339(at), "schedule-trigger": "manual" }).to_string();
        NewRun { id: Uuid::now_v7(), is_manual: true, headers, ..self.tick_run(at) }
    }
}

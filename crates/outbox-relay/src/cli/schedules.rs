//! `outbox schedules`: lists the configured schedules with their last and next ticks.

use std::time::Duration;

use clap::{Args, value_parser};
use outbox_admin::access::unless_blocked;
use outbox_admin::format::{duration, timestamp};
use outbox_runtime::schedule::schedule_store;
use serde::Serialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use crate::config::ResolvedConfig;

#[derive(Debug, Args)]
#[command(after_help = "\
All times are printed in UTC.

Example:
  outbox schedules --next 5 --after 2027-03-27T00:00:00Z")]
pub(super) struct SchedulesArgs {
    /// Number of upcoming ticks to show for each schedule
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=10_000))]
    next: u16,

    /// Show the ticks after this time, such as 2027-03-28T00:00:00Z [default: now]
    #[arg(long, value_name = "TIME", value_parser = rfc3339)]
    after: Option<OffsetDateTime>,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(super) format: Format,
}

fn rfc3339(text: &str) -> Result<OffsetDateTime, &'static str> {
    OffsetDateTime::parse(text.trim(), &Rfc3339)
        .map_err(|_| "expected an RFC 3339 time, such as 2027-03-28T00:00:00Z or 2027-03-28T00:00:00+01:00")
}

/// A schedule as `--format json` prints it.
#[derive(Serialize)]
struct Listed<'a> {
    name: &'a str,
    cron: &'a str,
    timezone: &'a str,
    queue: &'a str,
    last_tick: Option<String>,
    next: Vec<String>,
    late_seconds: u64,
}

/// Runs `outbox schedules`.
pub(super) async fn schedules(settings: &ResolvedConfig, args: &SchedulesArgs) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let cursors = unless_blocked(&*store, schedule_store(&*store)?.cursors()).await?;
    store.close().await;
    let after = args.after.unwrap_or(cursors.now);
    let listed = settings.schedules.iter().map(|schedule| Listed {
        name: &schedule.name,
        cron: &schedule.options.cron,
        timezone: &schedule.options.timezone,
        queue: &schedule.options.queue,
        last_tick: cursors
            .by_name
            .get(&schedule.name)
            .filter(|last| last.is_tick)
            .map(|last| timestamp(last.at)),
        next: schedule.calendar.ticks_after(after).take(args.next.into()).map(timestamp).collect(),
        late_seconds: cursors
            .by_name
            .get(&schedule.name)
            .map_or(0, |last| schedule.calendar.lateness(last.at, cursors.now).as_secs()),
    });
    match args.format {
        Format::Json => out::json(&listed.collect::<Vec<_>>()),
        Format::Table if settings.schedules.is_empty() => out::line(
            "No schedule is configured. To add one, write a [schedules.NAME] table with `cron` and `queue`.",
        ),
        Format::Table => {
            let rows: Vec<_> = listed.flat_map(rows).collect();
            out::table(["SCHEDULE", "CRON", "TIME ZONE", "QUEUE", "LAST TICK", "NEXT", "LATE BY"], &rows)
        }
    }
}

/// Returns one row per upcoming tick. Only the first row describes the schedule.
fn rows(
    Listed { name, cron, timezone, queue, last_tick, next, late_seconds }: Listed<'_>,
) -> Vec<[String; 7]> {
    let late_by =
        if late_seconds == 0 { "-".to_owned() } else { duration(Duration::from_secs(late_seconds)) };
    let first = [
        name,
        cron,
        timezone,
        queue,
        last_tick.as_deref().unwrap_or("-"),
        next.first().map_or("-", |at| at),
        &late_by,
    ];
    let later = next.iter().skip(1).map(|tick| ["", "", "", "", "", tick, ""]);
    [first].into_iter().chain(later).map(|row| row.map(str::to_owned)).collect()
}

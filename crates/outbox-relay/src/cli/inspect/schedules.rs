//! `outbox schedules`: lists, runs, pauses and resumes schedules, and shows their recent runs.

use anyhow::Context;
use clap::{Args, Subcommand, value_parser};
use outbox_admin::access::{unless_blocked, unless_locked};
use outbox_admin::actions::bulk::operator_name;
use outbox_admin::actions::schedules::{run_now, set_paused};
use outbox_admin::status::schedule_list::SCHEDULE_HEADINGS;
use outbox_admin::status::schedule_list::{Listed, rows};
use outbox_admin::status::schedule_runs::{RunView, recent_runs};
use outbox_runtime::schedule::{ScheduleSummary, Snapshot};
use outbox_runtime::status::{RelayView, ScheduleState, ScheduleView};
use outbox_store::Store;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

#[derive(Debug, Args)]
#[command(after_help = "\
All times are printed in UTC. With --next or --after, you can preview schedules before you have created the database.

Examples:
  outbox schedules --next 5 --after 2027-03-27T00:00:00Z
  outbox schedules runs nightly")]
pub(crate) struct SchedulesArgs {
    #[command(subcommand)]
    command: Option<SchedulesCommand>,

    /// Number of upcoming ticks to show for each schedule [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=10_000))]
    next: Option<u16>,

    /// Preview the configured expressions after this time, such as 2027-03-28T00:00:00Z, whatever their state
    #[arg(long, value_name = "TIME", value_parser = rfc3339)]
    after: Option<OffsetDateTime>,

    /// Also list removed schedules. With --format json, also list the schedules that are not in this configuration
    #[arg(long)]
    all: bool,

    /// Output format
    #[arg(long, global = true, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

#[derive(Debug, Subcommand)]
enum SchedulesCommand {
    /// Enqueue an extra run of a schedule now, even if the schedule is paused
    Run(Named),
    /// Stop a schedule's ticks until it is resumed
    Pause(Named),
    /// Resume a paused schedule, without the ticks that passed in between
    Resume(Named),
    /// List the recent runs of a schedule with their results, newest first
    Runs {
        #[command(flatten)]
        schedule: Named,

        /// Maximum number of runs to show
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..))]
        limit: u32,
    },
}

#[derive(Debug, Args)]
struct Named {
    /// The schedule's name
    name: String,
}

fn rfc3339(text: &str) -> Result<OffsetDateTime, &'static str> {
    OffsetDateTime::parse(text.trim(), &Rfc3339)
        .map_err(|_| "expected an RFC 3339 time, such as 2027-03-28T00:00:00Z or 2027-03-28T00:00:00+01:00")
}

/// Runs `outbox schedules`.
pub(crate) async fn schedules(settings: &ResolvedConfig, args: &SchedulesArgs) -> Result<(), Failure> {
    let is_preview = args.command.is_none() && (args.next.is_some() || args.after.is_some());
    if is_preview && !settings.schedules.is_empty() && database::has_no_outbox(settings).await {
        out::note(format_args!(
            "{} has no outbox yet, so this lists only the configuration.",
            settings.store.url
        ));
        return print_list(settings, &[], &Snapshot::empty(), args);
    }
    let store = database::migrated(settings).await?;
    let result = match &args.command {
        None => list(settings, &*store, args).await,
        Some(SchedulesCommand::Runs { schedule, limit }) => {
            runs(&*store, &schedule.name, *limit, args.format).await
        }
        Some(SchedulesCommand::Run(Named { name })) => run(settings, &*store, name, args.format).await,
        Some(SchedulesCommand::Pause(Named { name })) => {
            pause(settings, &*store, name, true, args.format).await
        }
        Some(SchedulesCommand::Resume(Named { name })) => {
            pause(settings, &*store, name, false, args.format).await
        }
    };
    store.close().await;
    result
}

async fn run(
    settings: &ResolvedConfig,
    store: &dyn Store,
    name: &str,
    format: Format,
) -> Result<(), Failure> {
    announce::database(settings);
    let (run, action) = run_now(store, name, &operator_name()).await?;
    match format {
        Format::Json => {
            out::json(&json!({ "schedule": name, "id": run.id, "queue": run.queue, "action": action }))
        }
        Format::Table => {
            out::single_line(format_args!("{name} enqueued as {} in queue {}", run.id, run.queue))
        }
    }
}

async fn pause(
    settings: &ResolvedConfig,
    store: &dyn Store,
    name: &str,
    paused: bool,
    format: Format,
) -> Result<(), Failure> {
    announce::database(settings);
    let action = set_paused(store, name, paused, &operator_name()).await?;
    match format {
        Format::Json => out::json(&json!({ "schedule": name, "paused": paused, "action": action })),
        Format::Table => {
            out::single_line(format_args!("{name} {}", if paused { "paused" } else { "resumed" }))
        }
    }
}

async fn runs(store: &dyn Store, name: &str, limit: u32, format: Format) -> Result<(), Failure> {
    let read = async {
        recent_runs(store, name, limit)
            .await
            .with_context(|| format!("cannot list the runs of schedule {name:?}"))
    };
    let runs = unless_locked(store.admin(), read).await?;
    let row = |run: RunView| {
        let [finished_at, error] =
            [run.finished_at, run.last_error].map(|text| text.unwrap_or_else(|| "-".to_owned()));
        let scheduled_at = run.scheduled_at + if run.manual { " (manual)" } else { "" };
        [scheduled_at, run.result.to_owned(), finished_at, run.retry_count.to_string(), run.id, error]
    };
    match format {
        Format::Json => out::json(&runs),
        Format::Table if runs.is_empty() => out::line("No run is recorded."),
        Format::Table => out::table(
            ["SCHEDULED AT", "RESULT", "FINISHED AT", "FAILURES", "ID", "LAST ERROR"],
            &runs.into_iter().map(row).collect::<Vec<_>>(),
        ),
    }
}

async fn list(settings: &ResolvedConfig, store: &dyn Store, args: &SchedulesArgs) -> Result<(), Failure> {
    let read = async { Ok((RelayView::all(store.admin()).await?, Snapshot::read(store.schedules()).await?)) };
    let (relays, snapshot) = unless_blocked(store, read).await?;
    print_list(settings, &relays, &snapshot, args)
}

fn print_list(
    settings: &ResolvedConfig,
    relays: &[RelayView],
    snapshot: &Snapshot,
    args: &SchedulesArgs,
) -> Result<(), Failure> {
    let configured = ScheduleSummary::by_name(&settings.schedules);
    let mut shown = ScheduleView::all(&configured, relays, snapshot);
    shown.retain(|view| match args.format {
        _ if args.all => true,
        Format::Table => view.state != ScheduleState::Removed,
        // Without `--all`, a script's result does not depend on the schedules of other applications.
        Format::Json => configured.contains_key(&view.name),
    });
    for view in &mut shown {
        let Some(own) = configured.get(&view.name).filter(|own| !own.agrees_with(&view.definition)) else {
            continue;
        };
        if args.after.is_some() {
            view.definition.clone_from(own);
        } else {
            out::warning(format_args!(
                "schedule {:?} is listed as its running processes have it, which differs from this configuration. Restart them to apply your changes, or preview the changes with --after.",
                view.name
            ));
        }
    }
    let count = args.next.unwrap_or(1).into();
    let with_ticks = shown.iter().map(|view| {
        (view, args.after.map_or_else(|| view.next_ticks(count), |after| view.preview(after, count)))
    });
    match args.format {
        Format::Json => {
            out::json(&with_ticks.map(|(view, next)| Listed::of(view, next)).collect::<Vec<_>>())?;
        }
        Format::Table if shown.is_empty() => out::paragraph(
            0,
            "There are no schedules. Declare one in a worker, or write a [schedules.NAME] table with `cron` and `queue`.",
        )?,
        Format::Table => {
            let rows: Vec<_> = with_ticks.flat_map(|(view, next)| rows(view, &next)).collect();
            out::table(SCHEDULE_HEADINGS.map(str::to_uppercase), &rows)?;
        }
    }
    Ok(())
}

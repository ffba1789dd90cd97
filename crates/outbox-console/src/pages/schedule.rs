//! The page of one schedule, with its recent runs.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::http::StatusCode;
use minijinja::Value;
use outbox_admin::action_kind::ScheduleAction;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted, sentence, timestamp};
use outbox_admin::status::schedule_list::state_label;
use outbox_admin::status::schedule_runs::recent_runs;
use outbox_admin::status::view::View;
use outbox_admin::why::reason::Severity;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::schedule::{reasons_of, unserved};
use outbox_admin::why::verdict::QueueState;
use outbox_runtime::schedule::StoredSchedule;
use outbox_runtime::schedule::control::ControlError;
use outbox_runtime::status::{ScheduleState, ScheduleView};

use super::fields::url;
use super::queue::similar_names;
use crate::request::ConsoleRequest;
use crate::views::render::{Banner, PageError, PageResult, context};

const MAX_RUNS: u32 = 50;

pub(crate) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    let wanted = params.get("name").map_or("", String::as_str);
    let Some(schedule) = view.survey.schedules.iter().find(|schedule| schedule.name == wanted) else {
        let known: Vec<String> = view.survey.schedules.iter().map(|schedule| schedule.name.clone()).collect();
        let text = format!("No schedule is named {wanted:?}. {}", similar_names(wanted, &known));
        let missing =
            PageError::Request(StatusCode::NOT_FOUND, Banner::new("look", "Schedule not found.", text));
        return Err(console.error_page_with(missing, &[("All schedules", "/jobs".to_owned())]));
    };
    let runs = match recent_runs(&*console.store, wanted, MAX_RUNS).await {
        Err(ControlError::Store(error)) => return Err(console.error_page(error.into())),
        runs => runs.unwrap_or_default(),
    };
    let values = context! { runs, facts => facts(schedule), buttons => buttons(schedule), queue => schedule.definition.queue };
    let command = CommandLine::new("schedules runs").operand(wanted);
    let finished =
        runs.iter().map(|run| run.result).filter(|result| ["completed", "failed"].contains(result));
    let failures = finished.take_while(|result| *result == "failed").count() as u64;
    Ok(console.page("schedule.html", "jobs", &command, &banner(&view, schedule, failures), &view, values))
}

/// `failures` is the number of runs that have failed since the latest completed one.
fn banner(view: &View, schedule: &ScheduleView, failures: u64) -> Banner {
    let (name, queue) = (&schedule.name, &schedule.definition.queue);
    // The dead letters and the schedules of a queue can belong to others. Whatever stops the queue also stops these runs.
    let of_queue =
        reasons(view).into_iter().filter(|reason| reason.stops_queue() && view.affects(reason, queue));
    let own = reasons_of(view, schedule).min_by_key(|reason| reason.severity);
    if let Some(reason) = own.or_else(|| of_queue.min_by_key(|reason| reason.severity)) {
        let icon = if reason.severity == Severity::Notice { "wait" } else { "warn" };
        return Banner::new(icon, sentence(&reason.title), reason.text);
    }
    let Some(next) = schedule.next_ticks(1).pop().filter(|_| schedule.state == ScheduleState::Active) else {
        return Banner::new(
            "wait",
            format!("No process runs schedule {name:?}."),
            "Start a relay or worker that has it.",
        );
    };
    let (next, state) = (
        format!("Its next tick is at {}.", timestamp(next)),
        view.queue(queue).map(|stats| QueueState::of(view, &[], stats)),
    );
    if failures > 0 {
        let runs = if failures == 1 { "run".to_owned() } else { counted(failures, "run") };
        Banner::new("warn", format!("The last {runs} of schedule {name:?} failed."), next)
    } else if let Some(text) = unserved(view, schedule) {
        Banner::new("warn", format!("Nothing serves the queue of schedule {name:?}."), text)
    } else if let Some(state @ (QueueState::NoWorker | QueueState::NoRelay)) = state {
        Banner::new(
            "wait",
            format!("The queue of schedule {name:?} has {}.", state.label()),
            format!("Its runs will wait. {next}"),
        )
    } else {
        Banner::new("ok", format!("Schedule {name:?} is active."), next)
    }
}

fn facts(schedule: &ScheduleView) -> Vec<(&'static str, String)> {
    let (definition, stored) = (schedule.definition.clone(), schedule.stored.as_ref());
    let times = [
        ("In force since", stored.and_then(|stored| stored.state.in_force_since)),
        ("Last run", stored.and_then(|stored| stored.state.last_enqueued)),
        ("Last completed", stored.and_then(StoredSchedule::last_completed)),
        ("Last skipped", stored.and_then(|stored| stored.state.last_skipped)),
    ];
    let texts = [
        ("State", state_label(schedule)),
        ("Cron", definition.cron),
        ("Time zone", definition.timezone),
        ("Queue", definition.queue),
    ];
    texts
        .into_iter()
        .chain(times.into_iter().filter_map(|(label, time)| Some((label, timestamp(time?)))))
        .collect()
}

fn buttons(schedule: &ScheduleView) -> Vec<Value> {
    let actions = match schedule.state {
        ScheduleState::NotStarted | ScheduleState::Removed => return Vec::new(),
        ScheduleState::Paused => [("Resume", ScheduleAction::Resume), ("Run now", ScheduleAction::Run)],
        ScheduleState::Active | ScheduleState::NoProcess => {
            [("Run now", ScheduleAction::Run), ("Pause", ScheduleAction::Pause)]
        }
    };
    let button = |(label, action): (&str, ScheduleAction)| {
        let fields = [("what", action.name().to_owned()), ("schedule", schedule.name.clone())];
        // A second run has a second effect, so it needs a page to which Back can return.
        let href = (action == ScheduleAction::Run).then(|| url("/ask", &fields));
        context! { label, fields, href, command => action.command(&schedule.name) }
    };
    actions.map(button).into()
}

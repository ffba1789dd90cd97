//! The page of one schedule, with its recent runs, and the actions of its buttons.

use axum::extract::Query;
use axum::response::Response;
use minijinja::Value;
use outbox_admin::action_kind::ScheduleAction;
use outbox_admin::actions::schedules::{run_now, set_paused};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{sentence, timestamp};
use outbox_admin::status::schedule_list::state_label;
use outbox_admin::status::schedule_runs::recent_runs;
use outbox_admin::status::view::View;
use outbox_admin::why::reason::Severity;
use outbox_admin::why::schedule::reasons_of;
use outbox_runtime::schedule::StoredSchedule;
use outbox_runtime::schedule::control::ControlError;
use outbox_runtime::status::{ScheduleState, ScheduleView};

use super::confirm::Params;
use super::fields::url;
use super::render::{Banner, PageError, PageResult, context};
use super::request::ConsoleRequest;

const MAX_RUNS: u32 = 50;

pub(super) async fn page(console: ConsoleRequest, Query(params): Query<Params>) -> PageResult {
    let view = console.unlocked_view().await?;
    let Some(schedule) =
        view.survey.schedules.iter().find(|schedule| params.get("name") == Some(&schedule.name))
    else {
        return Err(console.not_found());
    };
    let name = &schedule.name;
    let runs = match recent_runs(&*console.store, name, MAX_RUNS).await {
        Err(ControlError::Store(error)) => return Err(console.error_page(error.into())),
        runs => runs.unwrap_or_default(),
    };
    let values = context! { runs, facts => facts(schedule), buttons => buttons(schedule) };
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let command = CommandLine::new("schedules runs").operand(name);
    Ok(console.page("schedule.html", "jobs", &command, &banner(&view, schedule), failed, values))
}

fn banner(view: &View, schedule: &ScheduleView) -> Banner {
    if let Some(reason) = reasons_of(view, schedule).min_by_key(|reason| reason.severity) {
        let icon = if reason.severity == Severity::Notice { "wait" } else { "warn" };
        return Banner::new(icon, sentence(&reason.title), reason.text);
    }
    let name = &schedule.name;
    match (schedule.state, schedule.next_ticks(1).pop()) {
        (ScheduleState::Active, Some(next)) => Banner::new(
            "ok",
            format!("Schedule {name:?} is active."),
            format!("Its next tick is at {}.", timestamp(next)),
        ),
        _ => Banner::new(
            "wait",
            format!("No process runs schedule {name:?}."),
            "Start a relay or worker that has it.",
        ),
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
        let fields = [("what", action.name()), ("schedule", &schedule.name)];
        context! { label, fields, command => action.command(&schedule.name) }
    };
    actions.map(button).into()
}

/// Performs the action of a button, and returns to the schedule's page.
pub(super) async fn act(
    console: &ConsoleRequest,
    action: ScheduleAction,
    params: &Params,
) -> Result<Response, PageError> {
    let (store, who) = (&*console.store, console.operator());
    let name = params.get("schedule").map(String::as_str).unwrap_or_default();
    match action {
        ScheduleAction::Run => run_now(store, name, &who).await?.1,
        ScheduleAction::Pause => set_paused(store, name, true, &who).await?,
        ScheduleAction::Resume => set_paused(store, name, false, &who).await?,
    };
    Ok(console.redirect(&url("/schedule", &[("name", name.to_owned())])))
}

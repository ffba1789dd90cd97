//! `outbox actions`: shows the audit log and undoes, resumes or aborts actions.

use anyhow::anyhow;
use outbox_admin::actions::bulk::{self, Checks};
use outbox_admin::actions::record;
use outbox_admin::actions::runner::Runner;
use outbox_admin::actions::undo::Undo;
use outbox_admin::format::{number, timestamp};
use outbox_admin::status::job_tables::policy_change;
use outbox_admin::status::view::View;
use outbox_store::{Action, ActionState, Store};

use super::action_run::{Report, run, words_for_action};
use super::change_args::{ActionsCommand, OrderArgs};
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

/// Runs `outbox actions`.
pub(crate) async fn list(settings: &ResolvedConfig, limit: u32, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let actions = store.admin().actions(limit).await?;
    store.close().await;
    match format {
        Format::Json => out::json(&actions),
        Format::Table => {
            let rows: Vec<[String; 8]> = actions
                .into_iter()
                .map(|action| {
                    let undone = action.undone_at.map(timestamp).unwrap_or_default();
                    let (no, events) = (action.no.to_string(), changed_events(&action));
                    let is_aborted = action.state == ActionState::Interrupted && !action.can_resume;
                    let state = if is_aborted { "aborted" } else { action.state.name() };
                    let policy = policy_change(&action).map(|(queue, policy)| format!("{queue}: {policy}"));
                    let filter = policy.unwrap_or(action.filter);
                    [
                        no,
                        timestamp(action.at),
                        action.who,
                        action.what,
                        events,
                        state.to_owned(),
                        filter,
                        undone,
                    ]
                })
                .collect();
            out::table(["ID", "TIME", "USER", "ACTION", "CHANGED", "STATE", "FILTER", "UNDONE AT"], &rows)
        }
    }
}

/// Runs `outbox actions undo`, `resume` or `abort`.
pub(crate) async fn change(
    settings: &ResolvedConfig,
    command: ActionsCommand,
    format: Format,
) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let (admin, view) = (store.admin(), View::of(&*store, settings.configured()).await?);
    view.require_unlocked()?;
    let plan = match command {
        ActionsCommand::Undo { no, order } => {
            let mut undo = Undo::check(admin, &view, no).await?;
            decide(&mut undo.checks, &order)?;
            undo.plan(admin, &bulk::operator_name()).await?
        }
        ActionsCommand::Resume { no, order } => {
            let mut checks = bulk::check_resume(admin, &view, &record::find(admin, no).await?).await?;
            decide(&mut checks, &order)?;
            bulk::plan_resume(no, checks)
        }
        ActionsCommand::Abort { no, order } => {
            decide(&mut bulk::check_abort(admin, &view, &record::find(admin, no).await?).await?, &order)?;
            return abort(settings, &*store, no, format).await;
        }
    };
    let action = run(admin, Runner::start(admin, plan).await?).await?;
    let words = words_for_action(settings, &*store, &action, format).await;
    store.close().await;
    Report::of(action, words).print(format)
}

/// Rejects a change of the order that the operator has not allowed, and prints the warnings.
fn decide(checks: &mut Checks, order: &OrderArgs) -> anyhow::Result<()> {
    checks.decide_order(order.allow_reordering)?;
    checks.warnings.iter().for_each(out::note);
    Ok(())
}

async fn abort(settings: &ResolvedConfig, store: &dyn Store, no: i64, format: Format) -> Result<(), Failure> {
    let was_unfinished = bulk::abort(store.admin(), no).await?;
    let action = record::find(store.admin(), no).await?;
    let words = words_for_action(settings, store, &action, format).await;
    store.close().await;
    match format {
        _ if !was_unfinished => Err(anyhow!("action {no} has already ended").into()),
        Format::Json => out::json(&action),
        Format::Table => out::line(format_args!(
            "Aborted action {no}, which has changed {} {}s",
            changed_events(&action),
            words.noun()
        )),
    }
}

/// Formats the number of changed events, with the number of selected events if that differs.
fn changed_events(action: &Action) -> String {
    match action.total.filter(|total| *total != action.events) {
        Some(total) => format!("{} of {}", number(action.events), number(total)),
        None => number(action.events),
    }
}

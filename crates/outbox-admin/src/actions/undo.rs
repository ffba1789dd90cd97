//! Undoes a discard, a cancel or a move.

use anyhow::{bail, ensure};
use outbox_store::{Action, ActionState, AdminStore, Change, ChangeKind};

use super::bulk::{self, BulkOptions, Checks};
use super::moves::{Move, Subject};
use super::outcome::{can_undo, undo_filter};
use super::record::{self, Groups};
use super::restore;
use super::reversal::changes;
use super::runner::Plan;
use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::limit_text;
use crate::status::view::View;

/// The undo of an action, which has changed nothing yet.
pub struct Undo {
    /// The action to undo.
    pub action: Action,
    /// The unfinished undo of that action, which is resumed instead of starting another.
    unfinished: Option<i64>,
    groups: Groups,
    skipped: u64,
    pub checks: Checks,
}

impl Undo {
    /// Checks that the action whose id is `no` can be undone.
    pub async fn check(admin: &dyn AdminStore, view: &View, no: i64) -> anyhow::Result<Self> {
        view.require_unlocked()?;
        let action = record::find(admin, no).await?;
        if let Some(undo) = record::unfinished(admin, &undo_filter(no)).await? {
            let checks = bulk::check_resume(admin, view, &undo).await?;
            return Ok(Self { action, unfinished: Some(undo.no), groups: Vec::new(), skipped: 0, checks });
        }
        ensure!(action.undone_at.is_none(), "action {no} has already been undone");
        if let Some((queue, change)) = limit_text::recorded(&action) {
            let limit = || CommandLine::new("limit").operand(queue);
            bail!(
                "cannot undo action {no}, {change}: set a limit with `{}`, or return to the configured limits with `{}`",
                limit().option("rate", "RATE"),
                limit().flag("reset", true)
            );
        }
        ensure!(can_undo(&action), "{} cannot be undone: only discard, cancel and move can", action.what);
        let ((groups, skipped), mut checks) = (changes(admin, &action).await?, Checks::default());
        if ActionKind::of(&action) == ActionKind::MOVE {
            let (moving, warnings) = Move::check(admin, view, Subject::Undo(no), &groups).await?;
            checks = Checks { warnings, moving: Some(moving) };
        }
        for (_, ids) in groups.iter().filter(|(change, _)| *change == Change::Restore) {
            checks.warnings.extend(restore::check_running(admin, ids).await?);
        }
        Ok(Self { action, unfinished: None, groups, skipped, checks })
    }

    /// Plans the undo on behalf of `who`. An unfinished cancel or discard is aborted first.
    ///
    /// The action is marked as undone only if no event is skipped, so that an incomplete undo can be run again.
    pub async fn plan(mut self, admin: &dyn AdminStore, who: &str) -> anyhow::Result<Plan> {
        if let Some(no) = self.unfinished {
            return Ok(bulk::plan_resume(no, self.checks));
        }
        let (no, is_move) = (self.action.no, self.checks.moving.is_some());
        // The action may have changed more events since the check, even if it has ended by now.
        if !is_move && self.action.state != ActionState::Done {
            bulk::abort(admin, no).await?;
            (self.groups, self.skipped) = changes(admin, &self.action).await?;
        }
        let (filter, change) =
            (&undo_filter(no), if is_move { ChangeKind::Move } else { ChangeKind::Restore });
        let options = BulkOptions { who, filter, command: filter, rate: None };
        let mut undo = bulk::new_action(ActionKind::Change(change), &options);
        undo.skipped = self.skipped;
        Ok(Plan::New(undo, self.groups, self.checks.moving))
    }
}

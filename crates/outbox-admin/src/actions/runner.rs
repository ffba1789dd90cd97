//! Works through a bulk action's selection in batches. The progress is stored with each batch, so any process can resume
//! the action.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use outbox_store::{
    Action, ActionLease, ActionStore, ActionUpdate, AdminStore, Change, NewAction, StoreError, turn_of_claims,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::backfill::Backfill;
use super::moves::Move;
use super::outcome::{resume_hint, undone_action};
use super::record::Groups;
use super::restore;
use crate::action_kind::ActionKind;
use crate::vocabulary::Vocabulary;

/// Maximum number of events changed per transaction. Relays cannot claim events from the affected queues
/// until the transaction ends.
const BATCH_SIZE: u32 = 500;

/// The number of selected ids stored per transaction.
const SELECTION_CHUNK_SIZE: usize = 5_000;

/// How long a batch is retried while another session holds a conflicting lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(100);

const RENEW_INTERVAL: Duration = Duration::from_secs(1);

/// An action that has been checked, and that [`Runner::start`] has yet to record or take over.
pub enum Plan {
    /// A new action and its selection. A move replaces the selection once it holds its queues.
    New(NewAction, Groups, Option<Move>),
    /// The number of an unfinished action. Any other process that is working on it will stop.
    Resume(i64, Option<Move>),
    /// A new action that creates an endpoint's missing deliveries. It stores no selection, so it cannot be resumed.
    Backfill(NewAction, Backfill),
}

/// An action that this process is about to work on.
#[must_use = "no event is changed until the action is run"]
pub struct Runner {
    lease: ActionLease,
    /// The action's record, with the counts kept up to date.
    action: Action,
    renewed_at: Instant,
    /// Replaces the stored selection.
    backfill: Option<Backfill>,
    /// A move that has yet to hold its queues.
    moving: Option<Move>,
    /// Whether the action's selection has yet to be stored.
    lacks_selection: bool,
}

impl Runner {
    /// Records a new action and its selection, or takes over an unfinished action.
    pub async fn start(admin: &dyn AdminStore, plan: Plan) -> anyhow::Result<Self> {
        let (store, runner) = (admin.action_store(), rand::random());
        let (mut new, mut groups, moving) = match plan {
            Plan::New(new, groups, moving) => (new, groups, moving),
            Plan::Resume(no, moving) => {
                let lease = ActionLease::new(no, runner);
                ensure!(
                    store.update_action(lease, &ActionUpdate::TakeOver).await?,
                    "action {no} has just ended"
                );
                return Ok(Self { moving, ..Self::load(store, lease).await? });
            }
            Plan::Backfill(mut new, backfill) => {
                new.total = backfill.missing();
                let lease = ActionLease::new(store.open_action(&new, runner).await?, runner);
                return Ok(Self { backfill: Some(backfill), ..Self::load(store, lease).await? });
            }
        };
        new.total = new.skipped + count(&groups);
        for (_, ids) in groups.iter_mut().filter(|(change, _)| *change == Change::Restore) {
            let running: HashSet<_> = restore::running(admin, ids).await?.into_iter().collect();
            new.skipped += ids.extract_if(.., |id| running.contains(id)).count() as u64;
        }
        let lease = ActionLease::new(store.open_action(&new, runner).await?, runner);
        let stored = async {
            let lacks_selection = moving.is_some();
            if !lacks_selection {
                store_selection(store, lease, &groups).await?;
            }
            anyhow::Ok(Self { moving, lacks_selection, ..Self::load(store, lease).await? })
        };
        let stored = stored.await;
        if stored.is_err() {
            // If this fails too, the lease expires.
            let _ = store.update_action(lease, &ActionUpdate::Abort).await;
        }
        stored.context("cannot record the selected events; nothing was changed")
    }

    /// Holds a move's queues, and stores its selection.
    async fn prepare(
        &mut self,
        admin: &dyn AdminStore,
        moving: &Move,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let (store, lease, prepared) = (admin.action_store(), self.lease, CancellationToken::new());
        let preparing = async {
            let _guard = prepared.drop_guard_ref();
            moving.prepare(admin, lease, stop).await
        };
        // The next step notices a lost lease.
        let renewing = async {
            while prepared.run_until_cancelled(sleep(RENEW_INTERVAL)).await.is_some() {
                let _ = store.update_action(lease, &ActionUpdate::Renew).await;
            }
        };
        let (mut groups, skipped) = tokio::join!(preparing, renewing).0?;
        if self.lacks_selection {
            store.set_total(lease, skipped + count(&groups), skipped).await?;
        } else {
            let stored: HashSet<Uuid> =
                store.remaining_events(lease.no).await?.into_iter().map(|(id, _)| id).collect();
            groups.iter_mut().for_each(|(_, ids)| ids.retain(|id| !stored.contains(id)));
        }
        store_selection(store, lease, &groups).await?;
        let stored = Self::load(store, lease).await?.action;
        (self.action.total, self.action.skipped) = (stored.total, stored.skipped);
        Ok(())
    }

    async fn load(store: &dyn ActionStore, lease: ActionLease) -> anyhow::Result<Self> {
        let action =
            store.action(lease.no).await?.with_context(|| format!("there is no action {}", lease.no))?;
        Ok(Self {
            lease,
            action,
            renewed_at: Instant::now(),
            backfill: None,
            moving: None,
            lacks_selection: false,
        })
    }

    /// Returns the action's record as it was when this process started on it.
    pub fn action(&self) -> &Action {
        &self.action
    }

    /// Replaces the recorded rate limit for this run.
    pub fn with_interval(mut self, interval: Option<Duration>) -> Self {
        self.action.interval = interval;
        self
    }

    /// Changes the remaining events until all are done or `stop` is cancelled, and returns the action's record.
    /// `progress` gets the numbers of processed and of selected events after each batch.
    ///
    /// The caller must check the result with [`shortfall`](super::outcome::shortfall).
    pub async fn run(
        mut self,
        admin: &dyn AdminStore,
        stop: &CancellationToken,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> anyhow::Result<Action> {
        let store = admin.action_store();
        if let Some(moving) = self.moving.take()
            && let Err(error) = self.prepare(admin, &moving, stop).await
        {
            let text = format!("{error:#}");
            let update =
                if self.lacks_selection { ActionUpdate::Reject(text) } else { ActionUpdate::Fail(text) };
            // If this fails too, the lease expires.
            let _ = store.update_action(self.lease, &update).await;
            return Err(error.context("nothing was moved"));
        }
        let ended = async {
            let update = self.change_events(store, stop, progress).await?;
            if update == ActionUpdate::Finish
                && let Some(no) = undone_action(&self.action)
            {
                // An unfinished move has kept its hold until now.
                store.update_action(ActionLease::new(no, 0), &ActionUpdate::Abort).await?;
                if self.action.skipped == 0 {
                    admin.undone(no).await?;
                }
            }
            store.update_action(self.lease, &update).await
        };
        if let Err(error) = ended.await {
            // If this fails too, the lease expires.
            let _ = store.update_action(self.lease, &ActionUpdate::Fail(error.to_string())).await;
            return Err(error).context(format!(
                "action {} failed {}",
                self.lease.no,
                resume_hint(&self.action, Vocabulary::Event)
            ));
        }
        Ok(Self::load(store, self.lease).await?.action)
    }

    /// Returns how the action ended. That update has no effect if another process has aborted it or taken it over.
    async fn change_events(
        &mut self,
        store: &dyn ActionStore,
        stop: &CancellationToken,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<ActionUpdate, StoreError> {
        let total = self.action.total.unwrap_or_default();
        let (mut next_batch_at, mut locked_since) = (Instant::now(), None);
        while self.action.events + self.action.skipped < total {
            if stop.is_cancelled() || !self.renew(store).await? {
                return Ok(ActionUpdate::Interrupt);
            }
            let started = Instant::now();
            if started < next_batch_at {
                stop.run_until_cancelled(sleep(RENEW_INTERVAL.min(next_batch_at - started))).await;
                continue;
            }
            let limit = self.batch_size();
            let applied = match &mut self.backfill {
                Some(backfill) => backfill.apply_next(store, self.lease, limit).await,
                None => store.apply_next(self.lease, limit).await,
            };
            match applied {
                Ok(None) => return Ok(ActionUpdate::Interrupt),
                Ok(Some((processed, changed))) => {
                    self.action.events += changed;
                    self.action.skipped += processed - changed;
                    progress(self.action.events + self.action.skipped, total);
                    (next_batch_at, locked_since) =
                        (started + self.batch_time(processed, started.elapsed()), None);
                }
                Err(StoreError::Conflict(_))
                    if locked_since.get_or_insert(started).elapsed() < LOCK_TIMEOUT =>
                {
                    next_batch_at = Instant::now() + LOCK_RETRY_INTERVAL;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(ActionUpdate::Finish)
    }

    /// Renews the lease if that is due. Returns `false` if this process has lost the action.
    async fn renew(&mut self, store: &dyn ActionStore) -> Result<bool, StoreError> {
        if self.renewed_at.elapsed() < RENEW_INTERVAL {
            return Ok(true);
        }
        self.renewed_at = Instant::now();
        match store.update_action(self.lease, &ActionUpdate::Renew).await {
            // The next batch meets the same lock, and is retried.
            Err(StoreError::Conflict(_)) => Ok(true),
            renewed => renewed,
        }
    }

    /// With a rate limit, a batch is one second's worth of events.
    fn batch_size(&self) -> u32 {
        let per_second = |interval: Duration| 1_000_000 / interval.as_micros().max(1);
        self.action
            .interval
            .map_or(BATCH_SIZE, |interval| per_second(interval).clamp(1, BATCH_SIZE.into()) as u32)
    }

    /// Returns the time from the start of a batch to the start of the next one.
    fn batch_time(&self, events: u64, took: Duration) -> Duration {
        match self.action.interval {
            Some(interval) => interval * events as u32,
            // Its queues are held, so a pause would only delay their other events.
            None if matches!(ActionKind::of(&self.action), ActionKind::CANCEL | ActionKind::MOVE) => {
                Duration::ZERO
            }
            None => took + turn_of_claims(took, rand::random()),
        }
    }
}

fn count(groups: &Groups) -> u64 {
    groups.iter().map(|(_, ids)| ids.len() as u64).sum()
}

async fn store_selection(store: &dyn ActionStore, lease: ActionLease, groups: &Groups) -> anyhow::Result<()> {
    for (change, ids) in groups {
        for ids in ids.chunks(SELECTION_CHUNK_SIZE) {
            let is_added = store.add_events(lease, ids, change).await?;
            ensure!(is_added, "action {} was aborted, or its hold on the queues has expired", lease.no);
        }
    }
    Ok(())
}

//! Tests that a row which could run starts within a stated number of claims, whatever else its queue has.

use outbox_store::{Event, Ordering};
use sqlx::{Connection, PgConnection};

use super::database::Engine::{Postgres, Sqlite};
use super::database::{Database, Engine};
use super::kinds::{Consumer, KINDS, Kind, Policy, Rows};
use super::queue::{Outcome, Queue, State};
use super::{CLAIMS_PER_CYCLE, Table, kinds_with_backlog};

/// More rows than the largest window of the table's relay.
const BACKLOG_ROWS: usize = 70;

/// The claims in which one row of each kind of work must have started. Up to three of them share a turn, and
/// three more have a priority.
const MAX_CLAIMS: usize = 3 * CLAIMS_PER_CYCLE + 3;

/// A kind of row that waits in a queue. Rows that are inserted with a future time are due at the first claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Work(Rows, State);

const WORK: &[Work] = &[
    Work(Rows::Keyless, State::New),
    Work(Rows::ManyKeys, State::New),
    Work(Rows::Keyless, State::Future),
    Work(Rows::ManyKeys, State::Future),
    Work(Rows::Unique, State::Future),
    Work(Rows::Keyless, State::Retried),
    Work(Rows::ManyKeys, State::Retried),
    Work(Rows::ManyKeys, State::Parked),
    Work(Rows::Urgent(2), State::New),
    Work(Rows::Urgent(2), State::Future),
    Work(Rows::Urgent(2), State::Retried),
    Work(Rows::UrgentKeyless(2), State::New),
    Work(Rows::UrgentKeyless(2), State::Retried),
];

/// Further kinds that matter only as a backlog.
const BACKLOG_WORK: &[Work] = &[
    Work(Rows::FewKeys, State::New),
    Work(Rows::FewKeys, State::Future),
    Work(Rows::Urgent(1), State::New),
    Work(Rows::Urgent(1), State::Future),
    Work(Rows::Urgent(1), State::Retried),
    Work(Rows::UrgentKeyless(1), State::New),
    Work(Rows::UrgentKeyless(1), State::Future),
    Work(Rows::UrgentKeyless(1), State::Retried),
];

impl Work {
    fn occurs_in(self, kind: Kind) -> bool {
        match self {
            Self(Rows::Keyless | Rows::Unique, _) => kind.consumer != Consumer::Relay,
            Self(Rows::Urgent(_), _) => kind.policy.ordering() == Ordering::None,
            Self(Rows::UrgentKeyless(_), _) => {
                kind.consumer != Consumer::Relay && kind.policy.ordering() == Ordering::Key
            }
            Self(_, State::Parked) => kind.policy.parks_rows(),
            _ => true,
        }
    }

    fn priority(self) -> i16 {
        if let Rows::Urgent(priority) | Rows::UrgentKeyless(priority) = self.0 { priority } else { 0 }
    }

    /// Returns whether the row has to wait for the new rows that were inserted before it.
    fn waits_for_new_rows(self, kind: Kind) -> bool {
        kind.policy.ordering() == Ordering::Key
            && matches!(self, Self(Rows::ManyKeys | Rows::FewKeys, State::Future))
    }

    /// Returns whether the documented order or a priority puts any of the `backlogs` first.
    fn follows(self, backlogs: &[Self], kind: Kind) -> bool {
        backlogs.iter().any(|&backlog| match (self.1, backlog.1) {
            _ if backlog.priority() != self.priority() => backlog.priority() > self.priority(),
            (State::Future, State::New) => self.waits_for_new_rows(kind),
            (State::Future, State::Future | State::Retried) => {
                !(backlog.waits_for_new_rows(kind) && backlogs[0].1 == State::New)
            }
            (own, other) => own == other,
        })
    }
}

/// Returns one kind for each combination of a consumer and a policy.
fn queue_kinds() -> Vec<Kind> {
    let mut kinds = KINDS.to_vec();
    kinds.dedup_by_key(|kind| (kind.consumer, kind.policy));
    kinds
}

fn backlog_work(kind: Kind) -> impl Iterator<Item = Work> {
    WORK.iter().chain(BACKLOG_WORK).copied().filter(move |work| work.occurs_in(kind))
}

/// Returns a queue with the `backlogs`, and with one row of each kind in `waiting` that has waited less long.
async fn fill<'a>(db: &'a Database, kind: Kind, backlogs: &[Work], waiting: &[Work]) -> Queue<'a> {
    let mut queue = Queue::new(db, kind).await;
    // A claim has already reached the retried and parked rows, so they precede all new ones.
    for was_reached in [true, false] {
        let backlogs = backlogs.iter().map(|work| (work, BACKLOG_ROWS, "backlog"));
        for (&Work(rows, state), count, label) in
            backlogs.chain(waiting.iter().map(|work| (work, 1, "waiting")))
        {
            if matches!(state, State::Retried | State::Parked) == was_reached {
                queue.insert(rows, count, state, label).await;
            }
        }
    }
    queue.add_blocks().await;
    queue.make_due("backlog").await;
    queue.make_due("waiting").await;
    queue
}

async fn no_backlog_hides_another_kind_of_work(engine: Engine) {
    let (db, mut table) = (Database::new(engine).await, Table::new(engine));
    for kind in queue_kinds() {
        for backlog in backlog_work(kind) {
            let mut cells = vec![vec![backlog]];
            // New rows can keep a backlog of due rows from moving, by their order or their priority.
            let new = Work(Rows::ManyKeys, State::New);
            match (kind.policy.ordering(), backlog.1) {
                (Ordering::Key, State::Future) => cells.extend([vec![backlog, new], vec![new, backlog]]),
                (Ordering::None, State::Future | State::Retried) => {
                    cells.push(vec![backlog, Work(Rows::Urgent(1), State::New)]);
                }
                _ => {}
            }
            for backlogs in cells {
                let can_run = |work: &Work| work.occurs_in(kind) && !work.follows(&backlogs, kind);
                let waiting: Vec<_> = WORK.iter().copied().filter(can_run).collect();
                let mut queue = fill(&db, kind, &backlogs, &waiting).await;
                let claims = claims_until_started(&mut queue, "waiting", waiting.len(), MAX_CLAIMS).await;
                let Kind { consumer, policy, .. } = kind;
                table.check(
                    claims.is_some(),
                    format!("{consumer:?}, {policy:?}, beside {backlogs:?}: {claims:?} claims"),
                );
            }
        }
        db.h.assert_invariants().await;
        db.clear().await;
    }
    table.finish();
}

#[tokio::test]
async fn no_backlog_hides_another_kind_of_work_on_postgres() {
    no_backlog_hides_another_kind_of_work(Postgres).await;
}

#[tokio::test]
async fn no_backlog_hides_another_kind_of_work_on_sqlite() {
    no_backlog_hides_another_kind_of_work(Sqlite).await;
}

/// Another transaction locks the first row of each key of the backlog. SQLite has no row locks.
#[tokio::test]
async fn locked_rows_hold_up_only_their_own_keys() {
    const LOCK: &str = "BEGIN; SELECT FROM outbox_tasks WHERE seq IN (
        SELECT min(seq) FROM outbox_tasks WHERE event_type = 'backlog' GROUP BY aggregate_id) FOR UPDATE";
    let (db, mut table) = (Database::new(Postgres).await, Table::new(Postgres));
    let mut application = PgConnection::connect(db.url().expect("url")).await.expect("connect");
    for kind in queue_kinds() {
        let is_ordered = kind.policy.ordering() == Ordering::Key;
        let waiting: Vec<_> = WORK.iter().copied().filter(|work| work.occurs_in(kind)).collect();
        for locked in backlog_work(kind).filter(|work| is_ordered || work.0 != Rows::FewKeys) {
            let mut queue = fill(&db, kind, &[locked], &waiting).await;
            sqlx::raw_sql(LOCK).execute(&mut application).await.expect("lock");
            // The backlog cannot start, so each claim must start one of the other rows.
            let claims = claims_until_started(&mut queue, "waiting", waiting.len(), waiting.len()).await;
            sqlx::raw_sql("ROLLBACK").execute(&mut application).await.expect("rollback");
            let resumes = claims_until_started(&mut queue, "backlog", 1, CLAIMS_PER_CYCLE).await.is_some();
            let Kind { consumer, policy, .. } = kind;
            let cell =
                format!("{consumer:?}, {policy:?}, locked {locked:?}: {claims:?} claims, resumes: {resumes}");
            table.check(claims.is_some() && resumes, cell);
            db.h.assert_invariants().await;
            db.clear().await;
        }
    }
    table.finish();
}

/// Returns the number of claims until `count` rows with the event type `label` have started, or `None` after `max_claims`.
/// Rows with the event type `failing` never succeed.
async fn claims_until_started(
    queue: &mut Queue<'_>,
    label: &str,
    mut count: usize,
    max_claims: usize,
) -> Option<usize> {
    for claims in 1..=max_claims {
        let fails = |event_type: &Option<String>| event_type.as_deref() == Some("failing");
        let outcome = |event: &Event| if fails(&event.event_type) { Outcome::Again } else { Outcome::Done };
        let events = queue.try_run(outcome).await.unwrap_or_default();
        count -= events.iter().filter(|event| event.event_type.as_deref() == Some(label)).count();
        if count == 0 {
            return Some(claims);
        }
    }
    None
}

async fn every_row_gets_a_turn(engine: Engine) {
    const FAILING_ROWS: usize = 45;
    const HEALTHY_ROWS: usize = 3;
    const BACKLOG: usize = 40;
    let (db, mut table) = (Database::new(engine).await, Table::new(engine));
    for kind in kinds_with_backlog() {
        // In an ordered queue, a failing row holds up its key by design.
        let shares_keys = kind.policy.ordering() == Ordering::None || kind.rows != Rows::FewKeys;
        let failing_rows = if shares_keys { kind.rows } else { Rows::Keyless };

        // New rows get at least one claim in three.
        let mut queue = Queue::new(&db, kind).await;
        queue.insert(failing_rows, FAILING_ROWS, State::New, "failing").await;
        queue.insert(kind.rows, HEALTHY_ROWS, State::New, "healthy").await;
        let claims =
            claims_until_started(&mut queue, "healthy", HEALTHY_ROWS, 3 * (FAILING_ROWS + HEALTHY_ROWS))
                .await;
        table.check(
            claims.is_some(),
            format!("{kind:?}: the rows behind failing ones start in {claims:?} claims"),
        );

        // A retry waits for one cycle of turns. Under a limit per key, it waits for the round of its key.
        let mut queue = Queue::new(&db, kind).await;
        queue.insert(failing_rows, 1, State::New, "failing").await;
        queue.insert(kind.rows, BACKLOG, State::New, "backlog").await;
        queue.insert(kind.rows, BACKLOG, State::Due, "backlog").await;
        let max_claims = if kind.policy == Policy::PerKey && kind.rows != Rows::ManyKeys {
            2 * BACKLOG + CLAIMS_PER_CYCLE
        } else {
            CLAIMS_PER_CYCLE
        };
        assert!(claims_until_started(&mut queue, "failing", 1, 2 * BACKLOG).await.is_some());
        let claims = claims_until_started(&mut queue, "failing", 1, max_claims).await;
        table.check(
            claims.is_some(),
            format!("{kind:?}: a retry behind a backlog starts in {claims:?} claims"),
        );
        db.h.assert_invariants().await;
        db.clear().await;
    }
    table.finish();
}

#[tokio::test]
async fn every_row_gets_a_turn_on_postgres() {
    every_row_gets_a_turn(Postgres).await;
}

#[tokio::test]
async fn every_row_gets_a_turn_on_sqlite() {
    every_row_gets_a_turn(Sqlite).await;
}

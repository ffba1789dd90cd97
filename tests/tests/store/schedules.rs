//! Tests how the database guards a schedule against concurrent and outdated processes.

use futures_util::future::join_all;
use outbox_store::EventState;
use outbox_store::schedules::{NewRun, ScheduleRow, ScheduleStore};
use outbox_tests::harness::SqlHarness;
use time::{Duration, OffsetDateTime};
use uuid::Uuid;

use crate::engines::on_each_engine;

/// Each event has a new id, as if the tick's earlier event had been delivered and deleted.
fn run(scheduled_at: OffsetDateTime) -> NewRun {
    NewRun {
        id: Uuid::now_v7(),
        scheduled_at,
        is_manual: false,
        queue: "default".to_owned(),
        event_type: "report".to_owned(),
        payload: "{}".to_owned(),
        headers: "{}".to_owned(),
        max_retries: None,
    }
}

async fn read(store: &dyn ScheduleStore) -> (OffsetDateTime, ScheduleRow) {
    store.register_schedule("report").await.unwrap();
    let (now, mut rows) = store.read_schedules().await.unwrap();
    (now, rows.remove(0))
}

#[tokio::test]
async fn only_one_change_of_a_revision_is_saved() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let schedules = store.schedules();
        let (now, row) = read(schedules).await;
        let save = async |()| schedules.save_schedule(&row, None, Some(&run(now))).await.unwrap();
        assert_eq!(join_all([(); 4].map(save)).await.iter().filter(|saved| **saved).count(), 1);
        schedules.confirm_schedules(&[(row.name.clone(), row.revision)], now).await.unwrap();
        assert_eq!(read(schedules).await.1.checked_until, None);
        assert_eq!(h.texts("SELECT CAST(count(*) AS TEXT) FROM outbox_tasks").await, ["1"]);
    })
    .await;
}

#[tokio::test]
async fn a_tick_gets_the_databases_offset_and_a_manual_run_keeps_its_id() {
    on_each_engine(async |h| {
        h.sql("INSERT INTO outbox_identity (id_offset) VALUES (281474976710655)").await;
        let store = h.store().await;
        let schedules = store.schedules();
        for is_manual in [false, true] {
            let (now, row) = read(schedules).await;
            let run =
                NewRun { id: uuid::uuid!("16eaf48c-094e-86b1-943e-000000000010"), is_manual, ..run(now) };
            assert!(schedules.save_schedule(&row, None, Some(&run)).await.unwrap());
            assert_eq!(read(schedules).await.1.last_run, Some(EventState::Waiting));
        }
        let ids = ["16eaf48c-094e-86b1-943e-00000000000f", "16eaf48c-094e-86b1-943e-000000000010"];
        for table in ["outbox_tasks", "outbox_schedule_runs"] {
            assert_eq!(h.texts(&format!("SELECT CAST(id AS TEXT) FROM {table} ORDER BY 1")).await, ids);
        }
    })
    .await;
}

/// Advances the schedule to `tick` with plain SQL, and returns whether that succeeded.
async fn advance_with_sql(h: &dyn SqlHarness, schedules: &dyn ScheduleStore, tick: OffsetDateTime) -> bool {
    let is_sqlite =
        h.texts("SELECT CAST(created_at AS TEXT) FROM outbox_schedules").await[0].parse::<i64>().is_ok();
    let seconds = tick.unix_timestamp();
    h.sql(&match is_sqlite {
        true => {
            format!("UPDATE outbox_schedules SET last_tick = {seconds}000 WHERE last_tick < {seconds}000")
        }
        false => format!("UPDATE outbox_schedules SET last_tick = to_timestamp({seconds})"),
    })
    .await;
    read(schedules).await.1.last_tick.unix_timestamp() == seconds
}

#[tokio::test]
async fn plain_sql_advances_only_a_schedule_that_no_process_covers() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let schedules = store.schedules();
        for (checked_minutes_ago, is_paused, tick_minutes_ago, fires) in [
            (None, false, 1, true),
            (None, true, 1, false),
            (Some(0), false, 0, false),
            (Some(10), false, 20, false),
            (Some(10), false, 5, true),
        ] {
            let (now, mut row) = read(schedules).await;
            row.last_tick = now - Duration::DAY;
            row.checked_until =
                checked_minutes_ago.map(|minutes| now - Duration::minutes(minutes) - Duration::SECOND * 2);
            row.paused_at = is_paused.then_some(now);
            assert!(schedules.save_schedule(&row, None, None).await.unwrap());
            let fired = advance_with_sql(h, schedules, now - Duration::minutes(tick_minutes_ago)).await;
            assert_eq!(fired, fires, "{row:?}");
            let after = read(schedules).await.1;
            assert_eq!(after.revision, row.revision + 1 + i64::from(fires));
            assert_eq!(after.checked_until, row.checked_until.filter(|_| !fires));
        }
    })
    .await;
}

#[tokio::test]
async fn the_results_of_recent_runs_outlast_their_events() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let schedules = store.schedules();
        let enqueue = async |days_ago| {
            let (now, row) = read(schedules).await;
            let run = run(now - Duration::days(days_ago));
            assert!(schedules.save_schedule(&row, None, Some(&run)).await.unwrap());
            run
        };
        let confirm = async || {
            let (now, row) = read(schedules).await;
            schedules.confirm_schedules(&[(row.name, row.revision)], now).await.unwrap();
        };
        let (_, completed, _) = (enqueue(302).await, enqueue(301).await, enqueue(300).await);
        let runs = schedules.schedule_runs("report", 2).await.unwrap();
        for (run, status) in runs.iter().zip(["FAILED", "PUBLISHED"]) {
            h.sql(&format!("UPDATE outbox_tasks SET status = '{status}' WHERE id = '{}'", run.id)).await;
        }
        h.sql("DELETE FROM outbox_tasks WHERE status <> 'PUBLISHED'").await;
        assert_eq!(read(schedules).await.1.last_completed, None);
        confirm().await;
        assert_eq!(read(schedules).await.1.last_completed, Some(completed.scheduled_at));
        h.sql("DELETE FROM outbox_tasks").await;
        let states: Vec<_> =
            schedules.schedule_runs("report", 9).await.unwrap().iter().map(|run| run.state).collect();
        assert_eq!(states, [Some(EventState::Failed), Some(EventState::Delivered), None]);

        h.sql("UPDATE outbox_schedule_runs SET enqueued_at = scheduled_at").await;
        for days_ago in (0..100).rev() {
            enqueue(days_ago).await;
        }
        let runs = schedules.schedule_runs("report", 999).await.unwrap();
        assert_eq!(
            (runs.len(), runs[100].scheduled_at),
            (101, completed.scheduled_at),
            "only the last completed run is kept longer"
        );
        assert_eq!(read(schedules).await.1.last_completed, Some(completed.scheduled_at));
    })
    .await;
}

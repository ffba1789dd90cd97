//! Edits, removes and pauses schedules over weeks, and corrects their clock.

use anyhow::Result;
use outbox_tests::fixture::on_both_engines;
use outbox_tests::schedules::{Site, schedule, short, tick_of};
use serde_json::{Value, json};

/// Runs a process with `settings` once. Returns and deletes the events that were enqueued, with their types.
async fn fire(site: &mut Site, time: &str, settings: &[String]) -> Result<Vec<String>> {
    site.outbox_at(time, settings, &["work", "other", "--once", "--", "true"])?;
    let events = "SELECT event_type || ' ' || CAST(headers AS TEXT) FROM outbox_tasks ORDER BY seq";
    let events = site.fixture.texts(events).await?;
    site.fixture.execute("DELETE FROM outbox_tasks").await?;
    let events = events.iter().filter_map(|event| event.split_once(' '));
    events.map(|(event_type, headers)| Ok(format!("{event_type} {}", short(tick_of(headers)?)))).collect()
}

fn json_at(site: &Site, time: &str, settings: &[String], command: &str) -> Result<Value> {
    Ok(serde_json::from_str(&site.outbox_at(time, settings, &[command, "--format", "json"])?)?)
}

const NONE: [&str; 0] = [];

/// The situations share a database, because each needs a server of its own only for its clock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tick_fires_only_if_its_definition_was_in_force() -> Result<()> {
    on_both_engines(async |engine| {
        let mut site = Site::new(engine, "").await?;
        an_edit_starts_at_its_time(&mut site).await?;
        an_edit_keeps_a_missed_tick_of_both_definitions(&mut site).await?;
        only_downtime_is_caught_up(&mut site).await?;
        a_corrected_clock_neither_stops_nor_repeats_ticks(&mut site).await?;
        a_clock_that_was_behind_causes_no_missed_ticks(&mut site).await
    })
    .await
}

async fn an_edit_starts_at_its_time(site: &mut Site) -> Result<()> {
    let tenth = schedule("a", &["cron=0 6 10 * *"]);
    assert_eq!(fire(site, "01-09T00:00", &tenth).await?, NONE);
    assert_eq!(fire(site, "01-10T06:00", &tenth).await?, ["a 01-10T06:00"]);
    assert_eq!(fire(site, "01-12T00:00", &schedule("a", &["cron=0 6 11 * *"])).await?, NONE);
    let in_chicago = schedule("a", &["cron=0 6 11 * *", "timezone=America/Chicago"]);
    assert_eq!(fire(site, "01-12T01:00", &in_chicago).await?, NONE);
    assert_eq!(fire(site, "02-11T12:00", &in_chicago).await?, ["a 02-11T12:00"]);
    let hourly = schedule("a", &["cron=@hourly", "missed=all"]);
    assert_eq!(fire(site, "02-28T00:30", &hourly).await?, NONE);
    assert_eq!(fire(site, "02-28T02:30", &hourly).await?, ["a 02-28T01:00", "a 02-28T02:00"]);
    Ok(())
}

async fn an_edit_keeps_a_missed_tick_of_both_definitions(site: &mut Site) -> Result<()> {
    let (old, new) =
        (schedule("b", &["cron=0 2 * * *", "type=old"]), schedule("b", &["cron=0 2,14 * * *", "type=new"]));
    assert_eq!(fire(site, "03-01T00:00", &old).await?, NONE);
    assert_eq!(fire(site, "03-01T15:00", &new).await?, ["old 03-01T02:00"]);
    assert_eq!(fire(site, "03-02T02:00", &new).await?, ["new 03-02T02:00"]);
    // A rollback.
    assert_eq!(fire(site, "03-02T15:00", &old).await?, NONE);
    assert_eq!(fire(site, "03-03T02:00", &old).await?, ["old 03-03T02:00"]);
    assert_eq!(fire(site, "03-04T01:00", &schedule("b", &["cron=@hourly", "type=hourly"])).await?, NONE);
    assert_eq!(fire(site, "03-04T05:30", &new).await?, ["hourly 03-04T02:00"]);
    Ok(())
}

async fn only_downtime_is_caught_up(site: &mut Site) -> Result<()> {
    let daily = schedule("c", &["cron=@daily", "missed=all"]);
    assert_eq!(fire(site, "04-01T12:00", &daily).await?, NONE);
    // A process for other queues says nothing about this schedule.
    site.outbox_at("04-02T12:00", &[], &["work", "unrelated", "--once", "--", "true"])?;
    assert_eq!(fire(site, "04-03T12:00", &daily).await?, ["c 04-02T00:00", "c 04-03T00:00"]);

    assert_eq!(fire(site, "04-03T13:00", &[]).await?, NONE);
    assert_eq!(fire(site, "04-05T12:00", &daily).await?, NONE, "the schedule was removed");
    assert_eq!(fire(site, "04-06T12:00", &daily).await?, ["c 04-06T00:00"]);

    site.outbox_at("04-06T13:00", &[], &["schedules", "pause", "c"])?;
    assert_eq!(fire(site, "04-07T12:00", &daily).await?, NONE, "the schedule is paused");
    let listed = &json_at(site, "04-08T12:00", &daily, "schedules")?[0];
    assert_eq!(
        [&listed["state"], &listed["next"], &listed["late_seconds"]],
        [&json!("paused"), &json!([]), &json!(0)]
    );
    site.outbox_at("04-09T12:00", &[], &["schedules", "resume", "c"])?;
    assert_eq!(fire(site, "04-10T12:00", &daily).await?, ["c 04-10T00:00"]);
    Ok(())
}

async fn a_corrected_clock_neither_stops_nor_repeats_ticks(site: &mut Site) -> Result<()> {
    let hourly = schedule("d", &["cron=@hourly"]);
    assert_eq!(fire(site, "05-01T12:30", &hourly).await?, NONE);
    assert_eq!(fire(site, "05-02T12:30", &hourly).await?, ["d 05-02T12:00"]);
    assert_eq!(json_at(site, "05-01T12:31", &hourly, "why")?[0]["code"], "schedule-ahead");
    assert_eq!(fire(site, "05-01T12:32", &hourly).await?, NONE);
    assert_eq!(fire(site, "05-01T13:00", &hourly).await?, ["d 05-01T13:00"]);
    assert_eq!(fire(site, "05-02T11:00", &hourly).await?, ["d 05-02T11:00"]);
    assert_eq!(
        json_at(site, "05-02T11:30", &hourly, "schedules")?[0]["next"],
        json!(["2031-05-02T13:00:00Z"])
    );
    assert_eq!(fire(site, "05-02T12:00", &hourly).await?, NONE);
    assert_eq!(fire(site, "05-02T13:00", &hourly).await?, ["d 05-02T13:00"]);
    Ok(())
}

async fn a_clock_that_was_behind_causes_no_missed_ticks(site: &mut Site) -> Result<()> {
    let daily = schedule("e", &["cron=@daily", "missed=all"]);
    assert_eq!(fire(site, "06-20T12:00", &daily).await?, NONE);
    assert_eq!(fire(site, "06-01T12:00", &daily).await?, NONE);
    assert_eq!(fire(site, "06-21T12:00", &daily).await?, ["e 06-21T00:00"]);
    Ok(())
}

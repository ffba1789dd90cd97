//! Lets both releases take turns at reading a SQLite source whose events fan out.

use std::collections::HashSet;
use std::fs;

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Fixture, on_both_engines};
use outbox_tests::process::{Relay, outbox_bin};
use serde_json::Value;
use tempfile::TempDir;

use crate::previous_bin;

const ROWS_PER_TURN: i64 = 30;
const TURNS: i64 = 5;

#[tokio::test]
async fn releases_that_take_turns_at_a_source_deliver_each_copy_once_and_in_order() -> Result<()> {
    let binaries = [previous_bin()?, outbox_bin()?];
    on_both_engines(async |engine| {
        let directory = TempDir::new()?;
        let [source, received] = ["shop.db", "received.jsonl"].map(|name| directory.path().join(name));
        let application = rusqlite::Connection::open(&source)?;
        let config = format!(
            "[workers]\nlisten = \"off\"\n[source]\nurl = \"sqlite://{}\"\n[sinks.file]\ntype = \"file\"\npath = {received:?}\n\
             [queues.default.fan_out]\nopen = true\nclosed = true\n[queues.open]\nsink = \"file\"\n[queues.closed]\nsink = \"file\"\n",
            source.display()
        );
        let store = Fixture::new(engine, config).await?;
        store.outbox(&["migrate", "up"])?;
        store.outbox(&["pause", "closed"])?;
        let run_once = |turn: i64| {
            let (config, log) = store.relay_files(&format!("turn{turn}"), "off")?;
            let arguments = ["run", "--once", &format!("--config={}", config.display())];
            let mut relay = Relay::start_program(&binaries[usize::from(turn % 2 == 1)], &arguments, &log)?;
            ensure!(relay.wait(HANG_TIMEOUT)?.success(), "turn {turn}: {}", relay.log());
            Ok(())
        };
        for turn in 0..TURNS {
            // In most turns the originals wait, so that the other release finds their rows marked.
            store.outbox(&[if turn % 3 == 2 { "resume" } else { "pause" }, "default"])?;
            for number in turn * ROWS_PER_TURN..(turn + 1) * ROWS_PER_TURN {
                let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', '1', ?1)";
                application.execute(insert, [number.to_string()])?;
            }
            run_once(turn)?;
        }
        for queue in ["default", "closed"] {
            store.outbox(&["resume", queue])?;
        }
        run_once(TURNS)?;

        let events: Vec<Value> = fs::read_to_string(received)?.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        for queue in ["open", "closed"] {
            let numbers = events.iter().filter(|event| event["queue"] == queue).filter_map(|event| event["payload"].as_i64());
            assert_eq!(Vec::from_iter(numbers), Vec::from_iter(0..TURNS * ROWS_PER_TURN), "{queue}");
        }
        assert_eq!(events.iter().map(|event| &event["id"]).collect::<HashSet<_>>().len(), events.len());
        assert_eq!(application.query_row("SELECT count(*) FROM outbox_tasks", [], |row| row.get(0)), Ok(0));
        Ok(())
    })
    .await
}

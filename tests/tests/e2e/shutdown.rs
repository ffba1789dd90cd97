//! Tests that the last steps of a shutdown can use what remains of its time limit.

use anyhow::Result;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::job_queue::stop;

const CONFIG: &str = "[queues.default]\nsink = \"null\"\n[sinks.null]\ntype = \"null\"\n";

const DELAY_FINAL_HEARTBEAT: [&str; 2] = [
    "CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2.5); RETURN NULL; END'",
    "CREATE TRIGGER delay AFTER UPDATE ON outbox_relays FOR EACH ROW WHEN (NEW.stopped_at IS NOT NULL) EXECUTE FUNCTION delay()",
];

/// Without its final heartbeat, a process that has stopped would be reported as unresponsive.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_waits_for_a_slow_final_heartbeat() -> Result<()> {
    for command in
        [&["run", "--set=relay.shutdown_grace=1h"][..], &["work", "mail", "--grace=1h", "--", "true"]]
    {
        let mut fixture = Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?;
        for statement in DELAY_FINAL_HEARTBEAT {
            fixture.execute(statement).await?;
        }
        let mut process = fixture.start(command)?;
        fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
        let log = stop(&mut process)?;
        assert_eq!(fixture.number("SELECT count(stopped_at) FROM outbox_relays").await?, 1, "{log}");
    }
    Ok(())
}

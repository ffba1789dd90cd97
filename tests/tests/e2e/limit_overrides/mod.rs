//! Tests `outbox limit` on both engines.

mod deployment;

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::{Cli, connect, sql};
use outbox_tests::diagnosis::{apply_fix, why};
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::grants::{documented_grants, read_only_grants, unprivileged_role};
use outbox_tests::postgres::shared;
use outbox_tests::process::outbox_bin;
use serde_json::{Value, json};

use self::deployment::{Consumer, check_override_survives, limit, values};

const AUDIT: &str = "SELECT filter FROM outbox_actions WHERE what = 'limit' ORDER BY no";
const STARTUP_WARNING: &str = "an operator has overridden the queue's limits";

/// Runs a worker with `rate_limit = "100/s"` until the queue is empty, and returns its log.
fn work(fixture: &Fixture) -> Result<String> {
    fixture.outbox(&["--set=queues.mail.rate_limit=100/s", "work", "mail", "--once", "--", "true"])
}

async fn job_queue(engine: Engine) -> Result<Fixture> {
    let fixture = Consumer::Workers.fixture(engine).await?;
    assert!(!work(&fixture)?.contains(STARTUP_WARNING));
    Ok(fixture)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_override_applies_at_once_and_survives_deployments() -> Result<()> {
    for consumer in Consumer::ALL {
        on_both_engines(async |engine| check_override_survives(engine, consumer, &outbox_bin()?).await)
            .await
            .with_context(|| format!("{consumer:?}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_and_an_override_do_not_end_each_other() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queue(engine).await?;
        for (command, is_paused, rate) in [
            ("pause mail", true, "100/s"),
            ("limit mail --rate 5/s", true, "5/s"),
            ("resume mail", false, "5/s"),
            ("pause mail", true, "5/s"),
            ("limit mail --reset", true, "100/s"),
        ] {
            fixture.outbox(&Vec::from_iter(command.split(' ')))?;
            let paused = fixture.number("SELECT count(*) FROM outbox_queues WHERE paused").await?;
            assert_eq!(
                (paused == 1, &limit(&fixture, &[])?["rate_limit"]),
                (is_paused, &json!(rate)),
                "{command}"
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_override_mentions_the_work_that_is_already_in_flight() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queue(engine).await?;
        ensure!(!fixture.outbox(&["limit", "mail", "--rate=5/s"])?.contains("in flight"));
        fixture.enqueue(vec![NewEvent::new("User", "1").queue("mail")]).await?;
        let until_worker_ends = "while kill -0 $PPID; do sleep 0.1; done";
        let _worker = fixture.start(&["work", "mail", "--", "sh", "-c", until_worker_ends])?;
        fixture
            .until("SELECT count(*) FROM outbox_tasks WHERE status = 'PROCESSING'", 1, HANG_TIMEOUT)
            .await?;
        assert_contains(&fixture.outbox(&["limit", "mail", "--rate=1/s"])?, &["in flight (now: 1)"]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_change_is_audited_and_cannot_be_undone() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = job_queue(engine).await?;
        let policy = "SELECT job_policy FROM outbox_queues WHERE queue = 'mail'";
        let declared = fixture.texts(policy).await?;
        assert_eq!(limit(&fixture, &["--reset"])?["action"], Value::Null);
        assert_contains(&fixture.outbox_fails(&["limit", "mial", "--rate=5/s"])?, &["mial"]);
        assert_eq!(fixture.number("SELECT count(*) FROM outbox_queues WHERE queue = 'mial'").await?, 0);

        let first = limit(&fixture, &["--rate=5/s"])?;
        ensure!(first["override"]["who"].is_string() && first["override"]["at"].is_string(), "{first}");
        let both = limit(&fixture, &["--max-in-flight=2"])?;
        assert_eq!(values(&both), json!([["5/s", 2], ["100/s", null]]));
        assert_eq!(
            json!([both["override"]["rate_limit"], both["override"]["max_in_flight"]]),
            json!(["5/s", 2])
        );
        let refusal = fixture.outbox_fails(&["actions", "undo", &first["action"].to_string()])?;
        assert_contains(&refusal, &["outbox limit mail"]);
        assert_eq!(values(&limit(&fixture, &["--rate=7/s"])?), json!([["7/s", 2], ["100/s", null]]));
        assert_eq!(fixture.texts(policy).await?, declared);
        assert_eq!(limit(&fixture, &["--reset"])?["override"], Value::Null);

        let audit = fixture.texts(AUDIT).await?;
        assert_eq!(audit.len(), 4, "{audit:?}");
        assert_eq!(audit[0], "mail: rate_limit 5/s (was 100/s)");
        assert_contains(&audit[1], &["max_in_flight 2"]);
        assert_contains(&audit[2], &["rate_limit 7/s (was 5/s)"]);
        assert_contains(&audit[3], &["reset to rate_limit = \"100/s\"", "was max_in_flight = 2", "7/s"]);
        assert_contains(&fixture.outbox(&["actions"])?, &[&audit[0]]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_override_of_an_idle_queue_is_reported_until_its_reset() -> Result<()> {
    on_both_engines(async |engine| {
        let fixture = job_queue(engine).await?;
        let output = fixture.outbox(&["limit", "mail", "--rate=5/s"])?;
        assert_contains(&output, &["5/s", "100/s", "outbox limit mail --reset"]);
        let (reasons, limits) = (why(&fixture, &["mail"])?, limit(&fixture, &[])?);
        let note = &reasons[0];
        assert_eq!(
            json!([note["code"], note["severity"], reasons[1]]),
            json!(["limit-override", "can-wait", null])
        );
        let who = limits["override"]["who"].as_str().context("no operator")?;
        assert_contains(&note.to_string(), &["5/s", "100/s", who]);
        let title = note["title"].as_str().context("no title")?;
        let reports = ["why", "status", "jobs", "check"];
        for command in reports {
            assert_contains(&fixture.outbox(&[command])?, &[title]);
        }
        let log = work(&fixture)?;
        ensure!(log.lines().any(|line| line.contains("WARN") && line.contains(STARTUP_WARNING)), "{log}");

        apply_fix(&fixture, note)?;
        for command in reports {
            ensure!(!fixture.outbox(&[command])?.contains(title), "{command}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forgetting_a_queue_removes_its_override() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = Fixture::new(engine, String::new()).await?;
        let register = "INSERT INTO outbox_queues (queue) VALUES ('mail')";
        fixture.execute(register).await?;
        limit(&fixture, &["--rate=5/s"])?;
        fixture.outbox(&["forget", "mail"])?;
        fixture.execute(register).await?;
        assert_eq!(limit(&fixture, &[])?["override"], Value::Null);
        assert_eq!(values(&limit(&fixture, &["--max-in-flight=2"])?), json!([[null, 2], [null, null]]));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_reports_the_limits_that_were_deployed_while_it_waited() -> Result<()> {
    let mut fixture = Consumer::Sink.fixture(Engine::Postgres).await?;
    fixture.outbox(&["run", "--once"])?;
    let mut process = connect(&fixture.url).await?;
    sql(&mut process, "BEGIN; SELECT outbox_set_limits_v2('mail', 9, 100, 1, NULL)").await?;
    let mut command = fixture.start(&["limit", "mail", "--rate=5/s"])?;
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    fixture.until(waiting, 1, HANG_TIMEOUT).await.with_context(|| command.log())?;
    sql(&mut process, "COMMIT").await?;
    ensure!(command.wait(HANG_TIMEOUT)?.success(), "{}", command.log());
    assert_eq!(values(&limit(&fixture, &[])?), json!([["5/s", 9], ["100/s", 9]]));
    assert_eq!(fixture.texts(AUDIT).await?, ["mail: rate_limit 5/s (was 100/s)"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_role_sees_an_override_but_cannot_change_it() -> Result<()> {
    let (mut db, reader, cli) = unprivileged_role().await?;
    let (operator, url) = (format!("{reader}_operator"), shared().url(reader.trim_start_matches("relay_")));
    let grants = [read_only_grants(&reader)?, documented_grants(&operator)?].concat();
    sql(
        &mut db,
        &format!("create role {operator} login; {grants}; insert into outbox_queues (queue) values ('mail')"),
    )
    .await?;
    Cli::new(&format!("url = \"{}\"", url.replace("postgres@", &format!("{operator}@"))))?.succeeds(&[
        "limit",
        "mail",
        "--rate=5/s",
    ])?;
    for option in ["--rate=9/s", "--max-in-flight=2", "--reset"] {
        cli.fails(&["limit", "mail", option], &["permission denied"])?;
    }
    for command in ["limit", "why"] {
        assert_contains(&cli.succeeds(&[command, "mail"])?, &["5/s"]);
    }
    let roles: Vec<String> =
        sqlx::query_scalar("select session_role from outbox_actions").fetch_all(&mut db).await?;
    assert_eq!(roles, [operator]);
    Ok(())
}

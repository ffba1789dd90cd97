//! Tests that each form of the web console acts once, however often and wherever it is sent.

use std::thread;

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::console::{ConsoleProcess, Page};
use outbox_tests::endpoints::delivered;
use outbox_tests::fixture::{Fixture, on_both_engines};

use crate::bulk_actions::words;

const CONFIG: &str = "[queues]\ndefault.sink = \"null\"\naside.sink = \"null\"\n[sinks.null]\ntype = \"null\"\n\
                      [schedules.report]\nqueue = \"aside\"\ncron = \"0 0 1 1 *\"\n";
const ACTIONS: &str = "SELECT count(*) FROM outbox_actions";
const RUNNING: &str = "SELECT count(*) FROM outbox_actions WHERE state = 'running'";

/// Sends the form for `what` on the page `path` to both consoles twice at once, and once more after it has ended.
async fn send_repeatedly(
    fixture: &mut Fixture,
    consoles: &[ConsoleProcess; 2],
    path: &str,
    what: &str,
    input: &str,
) -> Result<Page> {
    let (before, page) = (fixture.number(ACTIONS).await?, consoles[0].open(path)?);
    let form = page.form(what)? + input;
    let results = thread::scope(|scope| {
        [0, 1, 0, 1]
            .map(|index| (&consoles[index], &form))
            .map(|(console, form)| scope.spawn(move || console.send(form)))
            .map(|sent| sent.join().unwrap())
    });
    fixture.until(RUNNING, 0, HANG_TIMEOUT).await?;
    let result = consoles[1].send(&form)?;
    // The Back button loads the confirmation page again.
    let back = path.starts_with("/ask").then(|| consoles[1].open(&page.path));
    for other in results.into_iter().chain(back) {
        let other = other?;
        ensure!(
            (other.status, &other.path) == (200, &result.path),
            "{path}: {} at {}",
            other.heading(),
            other.path
        );
    }
    assert_eq!(fixture.number(ACTIONS).await? - before, 1, "{path}");
    Ok(result)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_form_makes_one_action_and_shows_its_result() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
        fixture.insert("1", 5).await?;
        fixture.outbox(&words("run --once"))?;
        let consoles = [ConsoleProcess::start(&mut fixture)?, ConsoleProcess::start(&mut fixture)?];
        let (fail, queue) = ("SET status = 'FAILED' WHERE status = 'PENDING'", "/queue?name=default");
        for (update, path, what, input, heading) in [
            (
                "",
                "/ask?what=replay&all=yes",
                "replay",
                "&new_ids=yes",
                "Queued 5 events for replay with new ids.",
            ),
            ("", "/ask?what=cancel&all=yes", "cancel", "", "Cancelled 5 events."),
            ("", "/ask?what=undo&action=2", "undo", "", "Undid action 2: restored 5 events."),
            ("", "/ask?what=move&queue=default&to=aside", "move", "", "Moved 5 events."),
            ("", "/ask?what=undo&action=4", "undo", "", "Undid action 4: moved 5 events back."),
            (fail, "/ask?what=discard&all=yes", "discard", "", "Discarded 5 events."),
            ("", "/ask?what=restore&all=yes", "restore", "", "Restored 5 events."),
            ("", "/ask?what=retry&all=yes", "retry", "", "Queued 5 events for retry."),
            ("", "/ask?what=replay&all=yes", "replay", "", "Queued 5 events for replay."),
            (
                "",
                "/ask?what=run-schedule&schedule=report",
                "run-schedule",
                "",
                "Enqueued a run of schedule report.",
            ),
            ("", "/schedule?name=report", "pause-schedule", "", ""),
            ("", "/schedule?name=report", "resume-schedule", "", ""),
            ("", queue, "pause", "", ""),
            ("", queue, "resume", "", ""),
            ("", queue, "limit", "&rate=5/s", ""),
            ("", queue, "reset-limit", "", ""),
        ] {
            if !update.is_empty() {
                fixture.execute(&format!("UPDATE outbox_tasks {update}")).await?;
            }
            let result = send_repeatedly(&mut fixture, &consoles, path, what, input).await?;
            ensure!(
                if heading.is_empty() { result.path == path } else { result.heading() == heading },
                "{path}: {}",
                result.heading()
            );
        }
        // The events, their copies, and the schedule's run.
        assert_eq!(fixture.number("SELECT count(*) FROM outbox_tasks").await?, 11);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_without_an_id_or_with_a_mistake_changes_nothing_and_can_be_sent_again() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = Fixture::new(engine, CONFIG.to_owned()).await?;
        fixture.insert("1", 2).await?;
        fixture.outbox(&words("run --once"))?;
        let console = ConsoleProcess::start(&mut fixture)?;
        let form = console.open("/ask?what=replay&all=yes")?.form("replay")?;
        let without_id = console.send(&form.replace("form_id=", "other="))?;
        assert_eq!((without_id.status, without_id.heading().as_str()), (400, "Replay 2 events?"));
        let form = without_id.form("replay")?;
        let mistake = console.send(&format!("{form}&rate=fast&new_ids=yes"))?;
        ensure!(
            mistake.status == 400
                && ["value=\"fast\"", " checked", "role=\"alert\""]
                    .iter()
                    .all(|part| mistake.html.contains(part))
        );
        assert_eq!(fixture.number(ACTIONS).await?, 0);
        let done = console.send(&format!("{}&rate=100", mistake.form("replay")?))?;
        ensure!(done.between("<code>", "</code>")[0].contains("--rate 100"), "{}", done.html);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endpoint_gets_its_dead_letters_and_exactly_its_missed_events_once() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = delivered(engine).await?;
        fixture.execute(r#"INSERT INTO outbox_tasks (aggregate_type, aggregate_id, headers) VALUES ('Order', '3', '{"account": "acme"}')"#).await?;
        fixture.outbox(&words("pause customers"))?;
        let relay = fixture.relay("relay")?;
        fixture.until("SELECT count(*) FROM outbox_tasks WHERE queue = 'default' AND status = 'PUBLISHED'", 3, HANG_TIMEOUT).await?;
        drop(relay);
        let consoles = [ConsoleProcess::start(&mut fixture)?, ConsoleProcess::start(&mut fixture)?];
        let start = consoles[0].open("/endpoints?id=bad")?.between("class=\"btn \" href=\"", "\"").concat();
        let disabled = consoles[0].open(&start)?;
        ensure!(disabled.status == 200 && disabled.html.contains("SET disabled_at = NULL"), "{}", disabled.html);

        fixture.execute("UPDATE outbox_endpoints SET disabled_at = NULL, failing_since = NULL").await?;
        ensure!(consoles[0].open("/endpoints?id=bad")?.html.contains("Has dead letters"));
        let next = |page: &Page| page.between("class=\"btn go\" href=\"", "\"").concat();
        let retried = send_repeatedly(&mut fixture, &consoles, &next(&disabled), "retry-all", "").await?;
        let sent = send_repeatedly(&mut fixture, &consoles, &next(&retried), "backfill", "").await?;
        assert_eq!([retried.heading(), sent.heading()], ["Queued 2 events for retry.", "Queued 1 event for replay."]);
        let waiting = "SELECT aggregate_id FROM outbox_tasks WHERE aggregate_type = 'endpoint:bad' AND status = 'PENDING' ORDER BY seq";
        assert_eq!(fixture.texts(waiting).await?, ["Order/1", "Order/2", "Order/3"]);
        Ok(())
    })
    .await
}

//! Runs the manual's statements with which an application resends deliveries.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::cli::{connect, sql};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::grants::read_only_grants;
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use super::receiver::Receiver;
use super::roles::create_role;
use super::{ENDPOINTS_CONFIG, add_endpoint, drain, event};

const MANUAL: &str = include_str!("../../../../docs/webhooks.md");

const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";

/// Returns the manual's statements for one delivery and for all dead letters.
fn statements(engine: Engine) -> Result<[&'static str; 2]> {
    let (_, section) = MANUAL.split_once("### Resend from your application").context("no such section")?;
    let block =
        section.split("```sql").nth(if engine == Engine::Postgres { 1 } else { 2 }).context("no SQL")?;
    let mut statements = block.split(';');
    Ok([statements.next().context("no statement")?, statements.next().context("no second statement")?])
}

fn app_grants(role: &str) -> Result<String> {
    let grants = MANUAL.lines().filter(|line| line.starts_with("GRANT") && line.ends_with(" TO app;"));
    Ok(grants.map(|grant| grant.replace(" TO app;", &format!(" TO {role};"))).collect())
}

/// An application's connection. On PostgreSQL, it has only the privileges that the manual grants to `app`.
enum App {
    Postgres(PgConnection),
    Sqlite(rusqlite::Connection),
}

impl App {
    async fn connect(fixture: &Fixture) -> Result<Self> {
        Ok(match fixture.engine() {
            Engine::Postgres => {
                Self::Postgres(connect(&create_role(&fixture.url, app_grants).await?.1).await?)
            }
            Engine::Sqlite => Self::Sqlite(rusqlite::Connection::open(fixture.path("outbox.db"))?),
        })
    }

    /// Resends one delivery, or else all dead letters. Returns the number of queued deliveries.
    async fn resend(&mut self, tenant: &str, endpoint: &str, delivery: Option<&str>) -> Result<i64> {
        let engine = if matches!(self, Self::Postgres(_)) { Engine::Postgres } else { Engine::Sqlite };
        let statement = statements(engine)?[usize::from(delivery.is_none())]
            .replace("acme", tenant)
            .replace("ep1", endpoint)
            .replace("DELIVERY_ID", delivery.unwrap_or_default());
        Ok(match self {
            Self::Postgres(db) => {
                let query = format!("SELECT ({statement})::int::bigint");
                sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(db).await?
            }
            Self::Sqlite(db) => db.execute(&statement, [])?.try_into()?,
        })
    }
}

/// Sends the events `First` and `Second` of one key to three endpoints of `acme`. `good` accepts them, and `bad` and `other` have a
/// dead letter that blocks the key. Afterwards, all URLs work.
async fn start(engine: Engine) -> Result<(Fixture, Receiver)> {
    let config = ENDPOINTS_CONFIG.replace("[sinks.", "max_retries = 0\non_failed = \"block\"\n[sinks.");
    let mut fixture = Fixture::new(engine, format!("{config}allow_private_addresses = true\n")).await?;
    let receiver = Receiver::start().await?;
    for (id, path) in [("good", "good"), ("bad", "error"), ("other", "error")] {
        add_endpoint(&mut fixture, id, "acme", &receiver.url(path), None).await?;
    }
    fixture.enqueue(vec![event("1", "First"), event("1", "Second")]).await?;
    drain(&fixture, &[])?;
    fixture.execute("UPDATE outbox_endpoints SET url = replace(url, 'error', id)").await?;
    receiver.take();
    Ok((fixture, receiver))
}

async fn ids(fixture: &mut Fixture, aggregate_type: &str) -> Result<Vec<String>> {
    fixture
        .texts(&format!(
            "SELECT CAST(id AS text) FROM outbox_tasks WHERE aggregate_type = '{aggregate_type}' ORDER BY seq"
        ))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_relay_sends_resent_deliveries_in_order() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, receiver) = start(engine).await?;
        let (mut app, good) = (App::connect(&fixture).await?, ids(&mut fixture, "endpoint:good").await?);
        if let App::Postgres(db) = &mut app {
            ensure!(sql(db, "UPDATE outbox_tasks SET status = 'PENDING'").await.is_err());
            sql(db, "SET outbox.in_transition = 'on'").await?;
        }
        for (delivery, count) in [(&good[1], 1), (&good[0], 1), (&good[0], 0)] {
            assert_eq!(app.resend("acme", "good", Some(delivery)).await?, count);
        }
        let _relay = fixture.relay("relay")?;
        fixture.until(UNSETTLED, 2, HANG_TIMEOUT).await?;
        let sent = |header| {
            receiver
                .take()
                .iter()
                .map(|request| format!("{} {}", request.name, request.header(header)))
                .collect::<Vec<_>>()
        };
        assert_eq!(sent("webhook-id"), [format!("good {}", good[0]), format!("good {}", good[1])]);

        assert_eq!(app.resend("acme", "bad", None).await?, 1);
        fixture.until(UNSETTLED, 1, HANG_TIMEOUT).await?;
        assert_eq!(sent("outbox-event-type"), ["bad First", "bad Second"]);
        let dead_letter = ids(&mut fixture, "endpoint:other").await?.remove(0);
        assert_eq!(app.resend("acme", "other", Some(&dead_letter)).await?, 1);
        fixture.until(UNSETTLED, 0, HANG_TIMEOUT).await?;
        assert_eq!(sent("outbox-event-type"), ["other First", "other Second"]);
        assert_eq!(fixture.number("SELECT count(*) FROM outbox_deliveries WHERE attempts = 1").await?, 6);
        fixture.check_invariants().await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resend_changes_nothing_outside_the_tenants_enabled_endpoint() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, _receiver) = start(engine).await?;
        let mut app = App::connect(&fixture).await?;
        let (source, bad) = (ids(&mut fixture, "Order").await?, ids(&mut fixture, "endpoint:bad").await?);
        let other = ids(&mut fixture, "endpoint:other").await?;
        fixture.outbox(&["failed", "discard", "--endpoint", "other"])?;
        for (endpoint, delivery) in
            [("bad", &source[0]), ("bad", &bad[1]), ("good", &bad[0]), ("other", &other[0])]
        {
            assert_eq!(app.resend("acme", endpoint, Some(delivery)).await?, 0, "{endpoint} {delivery}");
        }
        assert_eq!(app.resend("acme", "good", None).await? + app.resend("acme", "other", None).await?, 0);
        for (change, tenant) in [
            ("tenant = 'acme'", "globex"),
            ("tenant = 'globex'", "globex"),
            ("tenant = 'globex'", "acme"),
            ("tenant = 'acme', queue = 'elsewhere'", "acme"),
            ("queue = 'customers', disabled_at = created_at", "acme"),
        ] {
            fixture.execute(&format!("UPDATE outbox_endpoints SET {change} WHERE id = 'bad'")).await?;
            for delivery in [Some(&*bad[0]), None] {
                assert_eq!(app.resend(tenant, "bad", delivery).await?, 0, "{change}, {tenant}, {delivery:?}");
            }
        }
        assert_eq!(fixture.number(UNSETTLED).await?, 2);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resend_needs_both_the_grant_and_the_right_to_change_endpoints() -> Result<()> {
    let (mut fixture, _receiver) = start(Engine::Postgres).await?;
    let dead_letter = ids(&mut fixture, "endpoint:bad").await?.remove(0);
    let without_execute = |role: &str| Ok(format!("GRANT ALL ON outbox_endpoints TO {role}"));
    let only_execute = |role: &str| {
        let functions = "outbox_resend_delivery, outbox_resend_failed";
        Ok(format!("{} GRANT EXECUTE ON FUNCTION {functions} TO {role}", read_only_grants(role)?))
    };
    for grants in [only_execute, without_execute] {
        let mut app = App::Postgres(connect(&create_role(&fixture.url, grants).await?.1).await?);
        for delivery in [Some(&*dead_letter), None] {
            let error = app.resend("acme", "bad", delivery).await.err().context("the resend was allowed")?;
            ensure!(format!("{error:#}").contains("permission denied"), "{error:#}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_resend_delays_no_other_endpoint_and_notifies_at_its_commit() -> Result<()> {
    let (mut fixture, receiver) = start(Engine::Postgres).await?;
    let mut listener = sqlx::postgres::PgListener::connect(&fixture.url).await?;
    let mut db = connect(&create_role(&fixture.url, app_grants).await?.1).await?;
    let mut transaction = db.begin().await?;
    sql(&mut transaction, "SELECT outbox_resend_failed('acme', 'bad')").await?;
    fixture.enqueue(vec![event("1", "Third")]).await?;
    drain(&fixture, &[])?;
    assert_eq!(receiver.take_types(), ["good Third"]);
    listener.listen("outbox_wake_up").await?;
    transaction.commit().await?;
    tokio::time::timeout(HANG_TIMEOUT, listener.recv()).await??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_statements_for_sqlite_scan_no_table() -> Result<()> {
    let fixture = Fixture::new(Engine::Sqlite, ENDPOINTS_CONFIG.to_owned()).await?;
    let db = rusqlite::Connection::open(fixture.path("outbox.db"))?;
    for (statement, lookup) in statements(Engine::Sqlite)?
        .into_iter()
        .zip(["(id=?)", "outbox_failed (queue=? AND aggregate_type=?)"])
    {
        let mut explain = db.prepare(&format!("EXPLAIN QUERY PLAN {statement}"))?;
        let plan: Vec<String> = explain.query_map([], |row| row.get("detail"))?.collect::<Result<_, _>>()?;
        ensure!(plan[0].contains(lookup) && plan.iter().all(|step| !step.starts_with("SCAN")), "{plan:#?}");
    }
    Ok(())
}

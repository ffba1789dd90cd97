//! Tests that an operator can finish each repair in a browser, starting from the overview, without a shell or an error page.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::browser::Browser;
use outbox_tests::console::ConsoleProcess;
use outbox_tests::endpoints::{CONFIG, add_endpoint, assert_contains};
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::sqlite_shell::shell;
use serde_json::json;
use thirtyfour::prelude::*;
use tokio::net::TcpListener;

use super::driver::{Console, check_layout, texts};

const SOURCE_SCRIPT: &str = include_str!("../../../migrations/sqlite-source/0002_source.sql");
const JOB_QUEUES: &str = "[queues.busy]\nworkers = true\nlease = \"1h\"\n[queues.slow]\nworkers = true\n[queues.mail]\nworkers = true\nmax_retries = 0\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_finishes_each_repair_on_postgres() -> Result<()> {
    an_operator_finishes_each_repair(Engine::Postgres, 1280).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_finishes_each_repair_on_sqlite_with_a_phone() -> Result<()> {
    an_operator_finishes_each_repair(Engine::Sqlite, 360).await
}

fn enqueue(fixture: &Fixture, tenant: &str, queue: &str, count: u32, event_type: &str) -> Result<()> {
    let sql = format!(
        r#"WITH RECURSIVE g(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM g WHERE i < {count})
           INSERT INTO outbox_tasks (queue, event_type, aggregate_type, aggregate_id, headers)
           SELECT '{queue}', '{event_type}', '{event_type}', i, '{{"account": "{tenant}"}}' FROM g"#
    );
    shell(&fixture.path(&format!("data/{tenant}.db")), &sql).map(drop)
}

async fn an_operator_finishes_each_repair(engine: Engine, width: u64) -> Result<()> {
    let (listener, is_repaired) = (TcpListener::bind("127.0.0.1:0").await?, Arc::new(AtomicBool::new(false)));
    let (url, works) = (format!("http://{}/", listener.local_addr()?), Arc::clone(&is_repaired));
    let answer =
        async move || if works.load(Ordering::Relaxed) { StatusCode::OK } else { StatusCode::NOT_FOUND };
    let receiver = tokio::spawn(axum::serve(listener, Router::new().route("/", post(answer))).into_future());
    let mut fixture = Fixture::new(engine, format!("{CONFIG}{JOB_QUEUES}")).await?;
    std::fs::create_dir(fixture.path("data"))?;
    fixture
        .environment
        .push(("OUTBOX_SOURCE__URL", format!("sqlite://{}", fixture.path("data/*.db").display())));
    add_endpoint(&mut fixture, "shop", "acme", &url, None).await?;
    for tenant in ["acme", "globex"] {
        shell(
            &fixture.path(&format!("data/{tenant}.db")),
            &format!("PRAGMA journal_mode = WAL; {SOURCE_SCRIPT}"),
        )?;
    }
    for (tenant, queue, count, event_type) in [
        ("acme", "default", 3, "OrderPaid"),
        ("acme", "mail", 2, "send_invoice"),
        ("acme", "busy", 1, "export"),
    ] {
        enqueue(&fixture, tenant, queue, count, event_type)?;
    }
    let relay = fixture.relay("relay")?;
    let _mailer = fixture.start(&["work", "mail", "--", "sh", "-c", "echo 'mailbox is full' >&2; exit 1"])?;
    // The only worker of the busy queue stays busy until the temporary directory is removed.
    let wait = format!("while test -d '{}'; do sleep 1; done", fixture.path("").display());
    let _worker = fixture.start(&["work", "busy", "--", "sh", "-c", &wait])?;
    for (status, count) in [("FAILED", 5), ("PROCESSING", 1)] {
        let sql = format!("SELECT count(*) FROM outbox_tasks WHERE status = '{status}'");
        fixture.until(&sql, count, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    }
    for (tenant, count, job_type) in
        [("acme", 40, "resize"), ("acme", 5, "import"), ("globex", 300, "import")]
    {
        enqueue(&fixture, tenant, "busy", count, job_type)?;
    }
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE queue = 'busy'", 346, HANG_TIMEOUT).await?;

    let (process, browser) = (ConsoleProcess::start(&mut fixture)?, Browser::start(1280, 1000)?);
    let console = Console::sign_in(&browser, process.address.clone()).await?;
    let screen = json!({ "width": width, "height": 1000, "deviceScaleFactor": 1, "mobile": false });
    console.driver.cdp().send_raw("Emulation.setDeviceMetricsOverride", screen).await?;
    let operator = Operator { console: &console, width };
    let result = async {
        operator.reads_the_causes().await?;
        operator.moves_a_type_and_back(&mut fixture).await?;
        is_repaired.store(true, Ordering::Relaxed);
        operator.repairs_the_endpoint(&mut fixture).await?;
        operator.cancels_a_tenant(&mut fixture).await?;
        console.click_in("footer", "Sign out").await?;
        console.wait_for_heading("Sign in to outbox").await
    };
    let result = result.await;
    console.driver.clone().quit().await?;
    receiver.abort();
    result?;
    fixture.check_invariants().await
}

struct Operator<'a> {
    console: &'a Console,
    width: u64,
}

impl Operator<'_> {
    /// Checks the layout, and saves a screenshot if `OUTBOX_TEST_SCREENSHOTS` names a directory.
    async fn looks(&self, name: &str) -> Result<()> {
        if let Some(directory) = std::env::var_os("OUTBOX_TEST_SCREENSHOTS") {
            let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
            self.console
                .driver
                .screenshot(&std::path::Path::new(&directory).join(format!("{}-{name}.png", self.width)))
                .await?;
        }
        check_layout(self.console, self.width).await
    }

    /// Clicks a label in the part of the page that matches a CSS selector, and waits for the next page.
    async fn goes(&self, part: &str, label: &str, heading: &str) -> Result<()> {
        self.console.click_in(part, label).await?;
        self.console.wait_for_heading(heading).await?;
        self.looks(heading).await
    }

    /// Confirms with a double click, and then checks that Back leads to the result too.
    async fn confirms(&self, heading: &str) -> Result<()> {
        let (driver, button) =
            (&self.console.driver, self.console.driver.find(By::Css(".confirm button")).await?);
        driver.action_chain().double_click_element(&button).perform().await?;
        self.console.wait_for_heading(heading).await?;
        driver.back().await?;
        self.console.wait_for_heading(heading).await?;
        self.looks(heading).await
    }

    async fn opens_the_backlog(&self) -> Result<()> {
        self.console.visit("/").await?;
        self.goes(".qs tr:has([href$='=busy'])", "346", "345 jobs are waiting.").await
    }

    async fn reads_the_causes(&self) -> Result<()> {
        self.console.visit("/").await?;
        self.looks("overview").await?;
        let page = texts(self.console, "main", "innerText").await?.concat();
        assert_contains(&page, &["send_invoice", "mailbox is full", "OrderPaid", "404"]);
        self.console.click_in("nav", "Failed 5").await?;
        self.console.wait_for_heading("5 events failed.").await?;
        self.looks("failed").await
    }

    async fn moves_a_type_and_back(&self, fixture: &mut Fixture) -> Result<()> {
        const MOVED: &str = "SELECT count(*) FROM outbox_tasks WHERE queue = 'slow'";
        self.opens_the_backlog().await?;
        self.goes(".backlog tr:has([href*='type=resize'])", "Move", "Move 40 jobs?").await?;
        self.console.driver.find(By::Css("option[value=slow]")).await?.click().await?;
        self.goes("main", "Continue", "Move 40 jobs to slow?").await?;
        self.confirms("Moved 40 jobs.").await?;
        assert_eq!(fixture.number(MOVED).await?, 40);
        let no = fixture.number("SELECT max(no) FROM outbox_actions WHERE what = 'move'").await?;
        self.goes("main", "Undo", &format!("Undo action {no}?")).await?;
        self.confirms(&format!("Undid action {no}: moved 40 jobs back.")).await?;
        assert_eq!(fixture.number(MOVED).await?, 0);
        Ok(())
    }

    async fn repairs_the_endpoint(&self, fixture: &mut Fixture) -> Result<()> {
        self.console.click_in("nav", "Endpoints").await?;
        self.console.driver.query(By::Id("repair-shop")).first().await?;
        self.console.click("Repair").await?;
        self.looks("endpoints").await?;
        self.goes("main", "Retry deliveries", "Retry 3 events?").await?;
        self.confirms("Queued 3 events for retry.").await?;
        fixture
            .until(
                "SELECT count(*) FROM outbox_tasks WHERE queue = 'customers' AND status = 'PUBLISHED'",
                3,
                HANG_TIMEOUT,
            )
            .await
    }

    async fn cancels_a_tenant(&self, fixture: &mut Fixture) -> Result<()> {
        self.opens_the_backlog().await?;
        self.goes(".backlog tr:has([href*='tenant=globex'])", "Cancel", "Cancel 300 jobs?").await?;
        ensure!(texts(self.console, "#answer", "innerText").await?[0].contains("tenant \"globex\""));
        self.confirms("Cancelled 300 jobs.").await?;
        let left =
            "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND aggregate_id LIKE 'acme/%'";
        assert_eq!(fixture.number(left).await?, 45);
        Ok(())
    }
}

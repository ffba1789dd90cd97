//! Tests that the commands and the metrics report a broken tenant by its name, and report no healthy one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use outbox_tests::fixture::Engine;
use outbox_tests::http::scrape;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::kinds::{Kind, on_each, patterns};
use super::setup::{Setup, stop, until};
use super::stalls::{Monitored, reasons, until_healthy};
use super::tenants::script;

const RUN_ONCE: &[&str] = &["run", "--once"];

/// Locks this relay out, as the migration of a later release could.
const BREAK: &str = "UPDATE outbox_reader SET version = 99, min_version = 99";
const REPAIR: &str = "UPDATE outbox_reader SET version = 2, min_version = 2";

/// Longer than the 30 seconds after which a source that is not read counts as stalled, plus one heartbeat.
const OBSERVATION_TIME: Duration = Duration::from_secs(42);

#[derive(Clone, Copy, Debug)]
enum Case {
    BrokenFromTheStart,
    BrokenLater,
    BrokenDuringOnce,
    SharedByTwoRelays,
    NoMatch,
    Backup,
    MissingGrant,
}

/// Waits until the metrics and the commands report the tenant `broken`, and no other.
async fn until_named(setup: &Setup<'_>, monitored: &Monitored, broken: &str) -> Result<()> {
    let title = format!("The tenant {broken} of the source");
    let is_named = async || {
        let reasons = reasons(setup).await?;
        Ok(reasons.len() == 1 && reasons[0]["title"].to_string().contains(&title))
    };
    monitored.until_stalled_tables(1.0).await?;
    let waited = until(&title, is_named).await;
    let found = reasons(setup).await?;
    waited.with_context(|| format!("{found:?}"))?;
    let healthy = setup.sources[0].name();
    for (command, code, text) in [("check", 1, format!("tenant {broken}")), ("status", 0, broken.to_owned())]
    {
        let output = setup.exits(&[command], code, &[&text]).await?;
        ensure!(!output.contains(healthy), "{command} names a healthy tenant: {output}");
    }
    let metrics = scrape(&monitored.metrics)?;
    ensure!(!metrics.contains(broken) && !metrics.contains(healthy), "a metric names a tenant: {metrics}");
    Ok(())
}

async fn break_and_repair(mut setup: Setup<'_>, is_broken_from_the_start: bool) -> Result<()> {
    setup.use_least_privileges().await?;
    if is_broken_from_the_start {
        setup.sources[1].session.execute(BREAK).await?;
    }
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    if !is_broken_from_the_start {
        setup.delivers("before", &monitored.relay).await?;
        until_healthy(&setup).await?;
        monitored.until_stalled_tables(0.0).await?;
        setup.sources[1].session.execute(BREAK).await?;
    }
    setup.insert(&[("payload", "'during'")]).await?;
    let mut broken = setup.sources.remove(1);
    until_named(&setup, &monitored, broken.name()).await?;
    setup.delivers("beside", &monitored.relay).await?;

    broken.session.execute(REPAIR).await?;
    setup.sources.push(broken);
    setup.until_delivered("during", &monitored.relay).await?;
    until_healthy(&setup).await?;
    monitored.until_stalled_tables(0.0).await
}

async fn once_delivers_the_others_and_fails(mut setup: Setup<'_>) -> Result<()> {
    setup.insert(&[]).await?;
    // This tenant comes first in the order of names.
    let mut broken = setup.sources.remove(0);
    broken.session.execute(BREAK).await?;
    setup.exits(RUN_ONCE, 1, &[broken.name()]).await?;
    assert_eq!((setup.payloads().len(), setup.payloads_of(&broken).len()), (1, 0));
    assert_eq!(setup.sources[0].rows("TRUE").await?, 0, "the healthy tenant's finished row remains");

    broken.session.execute(REPAIR).await?;
    setup.sources.push(broken);
    setup.succeeds(RUN_ONCE).await?;
    assert_eq!(setup.payloads(), ["{}"]);
    Ok(())
}

/// Neither relay reads both tenants, because each one keeps the lease of a tenant that has a held row.
async fn two_relays_report_no_stall(mut setup: Setup<'_>) -> Result<()> {
    let row = setup.kind.insert(&[setup.kind.in_an_hour()]);
    let mut relays: Vec<Monitored> = Vec::new();
    for (index, name) in ["first", "second"].into_iter().enumerate() {
        if let Some(first) = relays.first() {
            setup.pause(&first.relay).await?;
        }
        relays.push(Monitored::start(&mut setup, name, true).await?);
        let source = &mut setup.sources[index];
        source.session.execute(&row).await?;
        until("a held row", async || Ok(source.rows("held").await? == 1)).await?;
    }
    relays[0].relay.resume();
    until_healthy(&setup).await?;
    for monitored in &relays {
        monitored.until_stalled_tables(0.0).await?;
    }
    let started = Instant::now();
    while started.elapsed() < OBSERVATION_TIME {
        sleep(Duration::from_secs(3)).await;
        assert_eq!(reasons(&setup).await?, [] as [Value; 0]);
        for monitored in &relays {
            ensure!(monitored.gauge("outbox_stalled_tables") == Some(0.0), monitored.relay.log());
        }
    }
    Ok(())
}

/// A match counts only when it has the tables. Until then it is skipped and listed.
async fn a_pattern_stalls_until_a_match_has_the_tables(mut setup: Setup<'_>) -> Result<()> {
    setup.exits(&["migrate", "up"], 0, &["match"]).await?;
    let (mut ready, skipped) = (setup.create_tenant("ready").await?, setup.create_tenant("skipped").await?);
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    tokio::try_join!(monitored.reports(&setup, "match"), setup.exits(RUN_ONCE, 1, &["match"]))?;

    let script = script(&setup).await?;
    ready.session.execute(&script).await?;
    setup.sources.push(ready);
    setup.delivers("first", &monitored.relay).await?;
    until_healthy(&setup).await?;
    monitored.until_stalled_tables(0.0).await?;
    setup.exits(&["check"], 0, &["matches without tables", skipped.name()]).await?;
    setup.succeeds(RUN_ONCE).await?;

    let mut misnamed = setup.create_tenant("in$valid").await?;
    misnamed.session.execute(&script).await?;
    setup.exits(&["check"], 1, &[&format!("tenant {}", misnamed.name())]).await.map(drop)
}

async fn a_backup_is_reported_and_left_unchanged(mut setup: Setup<'_>) -> Result<()> {
    setup.succeeds(&["pause", "default"]).await?;
    setup.insert(&[("payload", "'waiting'")]).await?;
    setup.succeeds(RUN_ONCE).await?;
    let mut backup = setup.create_tenant("backup").await?;
    let original = setup.sources[1].name().to_owned();
    let attach = format!("ATTACH '{}' AS {original}", setup.file_of(&original).display());
    backup.session.execute(&script(&setup).await?).await?;
    backup
        .session
        .execute(setup.kind.dialect("", &format!("{attach}; DROP TRIGGER main.outbox_insert_guard"), ""))
        .await?;
    for table in ["outbox_reader", "outbox_tasks"] {
        let copy =
            format!("INSERT INTO {table} {} SELECT * FROM {original}.{table}", setup.kind.overriding_seq());
        backup.session.execute(&format!("DELETE FROM {table}; {copy}")).await?;
    }

    setup.succeeds(&["resume", "default"]).await?;
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    until_named(&setup, &monitored, backup.name()).await?;
    setup.exits(&["check"], 1, &[&format!("last read as {original}, so it is probably a copy")]).await?;
    setup.until_empty(&monitored.relay).await?;
    assert_eq!((setup.payloads_of(&backup).len(), backup.rows("held").await?), (0, 1));

    backup.session.execute("DELETE FROM outbox_tasks; UPDATE outbox_reader SET holder = NULL").await?;
    setup.sources.push(backup);
    setup.delivers("own", &monitored.relay).await?;
    until_healthy(&setup).await
}

async fn a_tenant_without_a_grant_is_reported(mut setup: Setup<'_>) -> Result<()> {
    const FIX: &str = "GRANT SHOW DATABASES";
    setup.use_least_privileges().await?;
    let user = setup.database.clone();
    let [granted, forgotten] = [0, 1].map(|index| setup.sources[index].name().to_owned());
    let grant = |tenant| format!("GRANT SELECT, UPDATE, DELETE ON {tenant}.* TO {user}");
    let revoke = format!(r"REVOKE ALL ON `{user}\_%`.* FROM {user}; {}", grant(&granted));
    setup.application.execute(&revoke).await?;
    setup.insert(&[]).await?;
    setup.exits(&["migrate", "up"], 0, &["warning", FIX]).await?;
    let fix = format!("{FIX} ON *.* TO '{user}'@'%'");
    setup.exits(RUN_ONCE, 1, &[&fix]).await?;
    assert_eq!(setup.sink.delivered().len(), 1);
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    monitored.reports(&setup, FIX).await?;
    stop(monitored.relay).await?;

    setup.application.execute(&fix).await?;
    let monitored = Monitored::start(&mut setup, "successor", true).await?;
    until_named(&setup, &monitored, &forgotten).await?;
    setup.application.execute(&grant(&forgotten)).await?;
    setup.until_empty(&monitored.relay).await?;
    until_healthy(&setup).await
}

/// PostgreSQL lists every match, whatever the grants.
async fn an_empty_tenant_without_a_grant_is_reported(mut setup: Setup<'_>) -> Result<()> {
    setup.use_least_privileges().await?;
    let mut forgotten = setup.create_tenant("forgotten").await?;
    forgotten.session.execute(&script(&setup).await?).await?;
    let monitored = Monitored::start(&mut setup, "reader", true).await?;
    until_named(&setup, &monitored, forgotten.name()).await?;
    setup.exits(&["check"], 1, &["permission denied"]).await?;

    forgotten.session.execute(&setup.grants_in_each_source()).await?;
    setup.sources.push(forgotten);
    setup.delivers("granted", &monitored.relay).await?;
    until_healthy(&setup).await
}

async fn run(kind: Kind, engine: Engine, case: Case) -> Result<()> {
    let setup = match case {
        Case::NoMatch => Setup::empty(kind, kind.shared_server(), engine, "").await?,
        _ => Setup::of(kind, engine, "").await?,
    };
    match case {
        Case::BrokenFromTheStart => Box::pin(break_and_repair(setup, true)).await,
        Case::BrokenLater => Box::pin(break_and_repair(setup, false)).await,
        Case::BrokenDuringOnce => Box::pin(once_delivers_the_others_and_fails(setup)).await,
        Case::SharedByTwoRelays => Box::pin(two_relays_report_no_stall(setup)).await,
        Case::NoMatch => Box::pin(a_pattern_stalls_until_a_match_has_the_tables(setup)).await,
        // One statement cannot copy rows between these databases.
        Case::Backup if kind == Kind::PostgresDatabases => Ok(()),
        Case::Backup => Box::pin(a_backup_is_reported_and_left_unchanged(setup)).await,
        Case::MissingGrant if kind == Kind::Files => Ok(()),
        Case::MissingGrant if kind.is_postgres() => {
            Box::pin(an_empty_tenant_without_a_grant_is_reported(setup)).await
        }
        Case::MissingGrant => Box::pin(a_tenant_without_a_grant_is_reported(setup)).await,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_broken_tenant_or_an_empty_pattern_is_reported_until_it_is_repaired() -> Result<()> {
    // Most cases wait for 20 or 30 seconds, so all of them run at once.
    on_each(patterns(), async |kind, engine| {
        let cases = [
            Case::BrokenFromTheStart,
            Case::BrokenLater,
            Case::BrokenDuringOnce,
            Case::SharedByTwoRelays,
            Case::NoMatch,
            Case::Backup,
            Case::MissingGrant,
        ];
        let cases = cases.map(async |case| run(kind, engine, case).await.context(format!("{case:?}")));
        try_join_all(cases).await.map(drop)
    })
    .await
}

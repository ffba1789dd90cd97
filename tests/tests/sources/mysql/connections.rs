//! Tests URLs, TLS, logins and privileges, and the servers and tables that the relay refuses.

use std::fs;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::certificates::make_certificates;
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::mysql::{self, Flavor, MySql};
use sqlx::AssertSqlSafe;
use tempfile::TempDir;

use crate::kinds::Kind;
use crate::setup::{PASSWORD, Setup, stop, until};

/// Connects to the source, and changes nothing.
const CONNECT: &[&str] = &["migrate", "status"];

/// The user, the host and the parameters of a URL, with the exit code and a part of the output. The server's certificate
/// is valid only for `localhost`. The user `secure` needs TLS, and `certified` needs a client certificate.
const TLS_CASES: &[(&str, &str, &str, i32, &str)] = &[
    ("secure", "127.0.0.1", "", 0, ""),
    ("secure", "127.0.0.1", "ssl-mode=disabled", 1, "Access denied"),
    ("secure", "127.0.0.1", "ssl-mode=required", 0, ""),
    ("secure", "127.0.0.1", "ssl-mode=verify_ca&ssl-ca=DIR/ca.crt", 1, "connect with a name"),
    ("secure", "localhost", "ssl-ca=DIR/ca.crt", 0, ""),
    ("secure", "localhost", "ssl-mode=verify_identity&ssl-ca=DIR/ca.crt", 0, ""),
    ("secure", "localhost", "sslMode=VERIFY-IDENTITY&SSL_CA=DIR/ca.crt", 0, ""),
    ("secure", "127.0.0.1", "ssl-mode=verify_identity&ssl-ca=DIR/ca.crt", 1, "certificate"),
    ("secure", "127.0.0.1", "sslMode=VERIFY-IDENTITY&SSL_CA=DIR/ca.crt", 1, "certificate"),
    ("secure", "localhost", "ssl-mode=verify_identity", 1, "certificate"),
    ("secure", "localhost", "ssl-mode=verify_ca&ssl-ca=DIR/stranger.crt", 1, "certificate"),
    ("secure", "localhost", "ssl-mode=required&ssl-ca=DIR/stranger.crt", 1, "certificate"),
    ("secure", "localhost", "ssl-ca=DIR/stranger.crt", 1, "certificate"),
    ("certified", "localhost", "ssl-mode=required", 1, "Access denied"),
    ("certified", "localhost", "ssl-cert=DIR/client.crt&ssl-key=DIR/client.key", 0, ""),
    ("secure", "localhost", "ssl-mode=strict", 78, "ssl-mode"),
    ("secure", "localhost", "sslaccept=strict", 78, "sslaccept"),
    ("secure", "localhost", "tls=true", 78, "tls"),
    ("secure", "localhost", "Encrypt=true", 78, "ncrypt"),
    ("secure", "localhost", "verifyServerCertificate=true", 78, "ertificate"),
    ("secure", "localhost", "parseTime=true", 0, "parseTime"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_has_the_security_that_its_url_asks_for() -> Result<()> {
    let certificates = TempDir::new()?;
    make_certificates(certificates.path())?;
    let directory = certificates.path().display().to_string();
    let files = ["--ssl-ca=DIR/ca.crt", "--ssl-cert=DIR/server.crt", "--ssl-key=DIR/server.key"];
    let options = files.map(|option| option.replace("DIR", &directory));
    let server = MySql::start(&options.each_ref().map(String::as_str))?;
    let mut setup = Setup::on(&server, Engine::Sqlite, "").await?;
    let database = setup.database.clone();
    for (user, requirement) in [("secure", "SSL"), ("certified", "X509")] {
        let create = format!("CREATE USER {user} IDENTIFIED BY '{PASSWORD}' REQUIRE {requirement}");
        setup.execute(&format!("{create}; GRANT ALL ON {database}.* TO {user}")).await?;
    }
    let url = |user: &str, host: &str, parameters: &str| {
        let parameters = parameters.replace("DIR", &directory);
        format!("mysql://{user}:{PASSWORD}@{host}:{}/{database}?{parameters}", server.port())
    };
    for &(user, host, parameters, code, text) in TLS_CASES {
        setup.set_url(url(user, host, parameters));
        setup.exits(CONNECT, code, &[text]).await.with_context(|| format!("{user}@{host}?{parameters}"))?;
    }

    // A running relay reads a replaced certificate.
    let trusted = certificates.path().join("trusted.crt");
    fs::copy(certificates.path().join("stranger.crt"), &trusted)?;
    let parameters =
        "ssl-mode=verify_identity&ssl-ca=DIR/trusted.crt&ssl-cert=DIR/client.crt&ssl-key=DIR/client.key";
    setup.set_url(url("certified", "localhost", parameters));
    let relay = setup.store.relay("relay")?;
    relay.wait_for_log("certificate", HANG_TIMEOUT).await?;
    fs::copy(certificates.path().join("ca.crt"), &trusted)?;
    setup.delivers("secret", &relay).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_url_form_connects_and_required_tls_never_falls_back() -> Result<()> {
    let without_tls = if Flavor::selected() == Flavor::MariaDb { "--skip-ssl" } else { "--tls-version=" };
    let server = MySql::start(&[without_tls])?;
    let certificates = TempDir::new()?;
    make_certificates(certificates.path())?;
    let mut setup = Setup::on(&server, Engine::Sqlite, "").await?;
    let database = setup.database.clone();
    setup
        .execute(&format!("CREATE USER odd IDENTIFIED BY 'p@:/?#%é'; GRANT ALL ON {database}.* TO odd"))
        .await?;
    let (url, directory) = (server.url(&database), certificates.path().display());
    for (url, code, text) in [
        (url.replace("mysql:", "mariadb:"), 0, ""),
        (format!("mysql://root@localhost/{database}?socket={}", server.socket().display()), 0, ""),
        (server.url_as("odd:p%40%3A%2F%3F%23%25%C3%A9", &database), 0, ""),
        (server.url(""), 78, "database"),
        (server.url("missing"), 1, "missing"),
        (format!("{url}?ssl-mode=required"), 1, "TLS"),
        (format!("{url}?ssl-ca={directory}/ca.crt"), 1, "TLS"),
        (format!("{url}?ssl-cert={directory}/client.crt&ssl-key={directory}/client.key"), 1, "TLS"),
    ] {
        setup.set_url(url.clone());
        setup.exits(CONNECT, code, &[text]).await.context(url)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_rereads_its_url_file_after_the_password_changes() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    let (server, user, file) = (setup.server, setup.database.clone(), setup.store.path("url"));
    let write_url = |password| fs::write(&file, server.url_as(&format!("{user}:{password}"), &user) + "\n");
    write_url(PASSWORD)?;
    setup.store.environment = vec![("OUTBOX_SOURCE__URL_FILE", file.display().to_string())];
    let relay = setup.store.relay("relay")?;
    setup.delivers("before", &relay).await?;

    setup.execute(&format!("ALTER USER {user} IDENTIFIED BY 'rotated'")).await?;
    write_url("rotated")?;
    let sessions =
        format!("SELECT CAST(id AS SIGNED) FROM information_schema.processlist WHERE user = '{user}'");
    let sessions: Vec<i64> =
        sqlx::query_scalar(AssertSqlSafe(sessions)).fetch_all(setup.application.mysql()).await?;
    assert_eq!(sessions.len(), 1, "a relay has one connection");
    setup.execute(&format!("KILL {}", sessions[0])).await?;
    setup.delivers("after", &relay).await?;
    stop(relay).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_least_privileges_suffice_and_a_read_only_server_gives_no_rows() -> Result<()> {
    let server = MySql::start(&[])?;
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let mut setup = Setup::on(&server, engine, "").await?;
        setup.use_least_privileges().await?;
        // These rows need every statement: a separate fetch, a mark, a sweep and a delete.
        setup.insert(&[("payload", "REPEAT('x', 100000)")]).await?;
        setup.insert(&[("queue", "'unknown'")]).await?;
        setup.execute("SET GLOBAL read_only = ON").await?;
        let relay = setup.store.relay("relay")?;
        relay.wait_for_log("read-only", HANG_TIMEOUT).await?;
        assert_eq!(setup.stored("TRUE").await?, 0);

        setup.execute("SET GLOBAL read_only = OFF").await?;
        setup.until_rows("held AND queue = 'unknown'", 1, &relay).await?;
        setup.until_rows("TRUE", 1, &relay).await?;
        stop(relay).await?;
        // The reset for a new store needs no other privilege.
        setup.store = setup.empty_store().await?;
        setup.expire_lease().await?;
        let relay = setup.store.relay("second")?;
        setup.until_stored("queue = 'unknown'", 1, &relay).await?;
        setup.succeeds(&["cancel", "--queue", "unknown", "--yes"]).await?;
        setup.until_empty(&relay).await?;
        assert_eq!(setup.payloads().len(), 1);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_each_missing_privilege_and_a_server_that_can_lose_commits() -> Result<()> {
    let server = MySql::start(&[])?;
    let mut setup = Setup::on(&server, Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    // The last complete turn of this relay keeps the source from being stalled.
    let relay = setup.store.relay("relay")?;
    setup.delivers("1", &relay).await?;
    setup.until_empty(&relay).await?;
    let is_read = async || Ok(!setup.succeeds(&["why", "--format=json"]).await?.contains("source-stalled"));
    until("the heartbeat", is_read).await?;
    let flush = "innodb_flush_log_at_trx_commit";
    let healthy = setup.succeeds(&["check"]).await?;
    ensure!(!healthy.contains(flush), healthy);
    setup.execute(&format!("SET GLOBAL {flush} = 2")).await?;
    setup.exits(&["check"], 0, &[flush]).await?;

    let user = setup.database.clone();
    for (privilege, table) in
        [("DELETE", "outbox_tasks"), ("UPDATE (held)", "outbox_tasks"), ("UPDATE", "outbox_reader")]
    {
        setup.execute(&format!("REVOKE {privilege} ON {table} FROM {user}")).await?;
        setup.exits(&["check"], 1, &[&privilege[..6], table]).await?;
        setup.execute(&format!("GRANT {privilege} ON {table} TO {user}")).await?;
    }
    Ok(())
}

/// Checks that `check` and a relay report `reason`, and that the relay copies nothing until `repair` has run.
async fn refuses(mut setup: Setup<'_>, damage: &str, reason: &str, repair: &str) -> Result<()> {
    setup.insert(&[("payload", "'waiting'")]).await?;
    setup.execute(damage).await?;
    setup.exits(&["check"], 1, &[reason]).await?;
    let relay = setup.store.relay("relay")?;
    relay.wait_for_log(reason, HANG_TIMEOUT).await?;
    assert_eq!(setup.stored("TRUE").await?, 0);
    setup.execute(repair).await?;
    setup.until_empty(&relay).await?;
    assert_eq!(setup.payloads(), ["waiting"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_tables_and_servers_are_refused_until_they_are_repaired() -> Result<()> {
    let logging = MySql::start(&["--log-bin=binlog", "--server-id=1"])?;
    let shared = mysql::shared();
    let cases = [
        (
            &logging,
            "SET GLOBAL binlog_format = 'STATEMENT'",
            "binlog_format",
            "SET GLOBAL binlog_format = 'ROW'",
        ),
        (
            shared,
            "ALTER TABLE outbox_tasks ENGINE = MyISAM",
            "InnoDB",
            "ALTER TABLE outbox_tasks ENGINE = InnoDB",
        ),
        (
            shared,
            "ALTER TABLE outbox_reader ENGINE = MyISAM",
            "InnoDB",
            "ALTER TABLE outbox_reader ENGINE = InnoDB",
        ),
        (shared, "RENAME TABLE outbox_reader TO away", "migrate up", "RENAME TABLE away TO outbox_reader"),
        (
            shared,
            "UPDATE outbox_reader SET version = 9999, min_version = 9999",
            "9999",
            // A newer source is accepted if its migrations are compatible.
            "UPDATE outbox_reader SET min_version = 1",
        ),
    ];
    let refusals = cases.map(|(server, damage, reason, repair)| async move {
        refuses(Setup::on(server, Engine::Sqlite, "").await?, damage, reason, repair).await.context(damage)
    });
    try_join_all(refusals).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_starts_and_delivers_from_its_store_while_the_source_is_down() -> Result<()> {
    on_both_engines(async |engine| {
        let server = MySql::start(&[])?;
        let mut setup = Setup::on(&server, engine, "").await?;
        setup.insert(&[("payload", "'from the source'")]).await?;
        server.kill()?;
        setup.store.insert("direct", 1).await?;
        let relay = setup.store.relay("relay")?;
        setup.until_stored("status = 'PUBLISHED'", 1, &relay).await?;
        server.launch()?;
        setup.until_stored("status = 'PUBLISHED'", 2, &relay).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_servers_defaults_for_sessions_have_no_effect() -> Result<()> {
    let server = MySql::start(&[])?;
    let mut setup = Setup::without_tables(&server, Engine::Sqlite, "").await?;
    let mode = if *server.flavor() == Flavor::MariaDb { "ANSI,EMPTY_STRING_IS_NULL" } else { "ANSI" };
    // The test's own session has already started, and keeps its settings.
    setup
        .execute(&format!(
            "SET GLOBAL sql_mode = '{mode},NO_BACKSLASH_ESCAPES', GLOBAL sql_select_limit = 1, GLOBAL max_join_size = 10,
             GLOBAL autocommit = OFF, GLOBAL sql_safe_updates = ON, GLOBAL time_zone = '-08:00';
             SET GLOBAL TRANSACTION ISOLATION LEVEL SERIALIZABLE"
        ))
        .await?;
    setup.succeeds(&["migrate", "up"]).await?;
    setup.insert_many("default", 100, "n").await?;
    setup.insert(&[("delay_seconds", "3600")]).await?;
    setup.succeeds(&["run", "--once"]).await?;
    assert_eq!((setup.payloads().len(), setup.rows("TRUE").await?), (100, 1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_and_relays_close_their_connections() -> Result<()> {
    let server = MySql::start(&[])?;
    let mut setup = Setup::of_on(Kind::MySqlDatabases, &server, Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    let aborted = server.status("Aborted_clients").await?;
    setup.insert(&[]).await?;
    for command in [&["migrate", "up"][..], CONNECT, &["run", "--once"], &["check"]] {
        setup.succeeds(command).await?;
    }
    let sessions =
        format!("SELECT count(*) FROM information_schema.processlist WHERE user = '{}'", setup.database);
    until("the sessions to end", async || Ok(setup.application.number(&sessions).await? == 0)).await?;
    assert_eq!(server.status("Aborted_clients").await?, aborted);
    Ok(())
}

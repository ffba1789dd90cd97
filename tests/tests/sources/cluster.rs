//! A real primary with a replica, and an address that can move between them.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;
use outbox_tests::mysql::{self, Flavor, MySql};
use outbox_tests::postgres::{self, Postgres};
use outbox_tests::proxy::Proxy;
use sqlx::Row;

use super::kinds::{Kind, Session};
use super::servers::Server;
use super::setup::{Setup, until};

/// A server that can have a replica.
pub(super) trait Replicated: Server + Sized {
    const KIND: Kind;
    /// Makes a replica the primary.
    const PROMOTE: &str;

    /// Starts a primary and its replica.
    async fn start_pair() -> Result<(Self, Self)>;

    /// Waits until `replica` has every commit of this server, and returns a connection to it.
    async fn wait_for(&self, replica: &Self) -> Result<Session>;

    /// Makes the session's server read-only. That session can still write.
    async fn make_read_only(session: &mut Session) -> Result<()>;
}

impl Replicated for MySql {
    const KIND: Kind = Kind::MySql;
    const PROMOTE: &str = "STOP REPLICA; SET GLOBAL read_only = OFF";

    async fn start_pair() -> Result<(Self, Self)> {
        let primary = MySql::start(&["--log-bin=binlog", "--server-id=1"])?;
        let replica = MySql::start(&["--log-bin=binlog", "--server-id=2", "--read-only"])?;
        let follow = match primary.flavor() {
            Flavor::MariaDb => {
                "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'root', MASTER_PORT ="
            }
            Flavor::MySql(_) => {
                "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_USER = 'root', SOURCE_PORT ="
            }
        };
        let start = format!("{follow} {}; START REPLICA", primary.port());
        mysql::execute(&mut replica.connect("mysql").await?, &start).await?;
        Ok((primary, replica))
    }

    async fn wait_for(&self, replica: &Self) -> Result<Session> {
        let show =
            if *self.flavor() == Flavor::MariaDb { "SHOW MASTER STATUS" } else { "SHOW BINARY LOG STATUS" };
        let status = sqlx::raw_sql(show).fetch_one(&mut self.connect("mysql").await?).await?;
        let [file, position] = ["File", "Position"].map(|column| status.get_unchecked::<&str, _>(column));
        let mut replica = Session::open(&replica.url("mysql")).await?;
        let wait = format!("SELECT MASTER_POS_WAIT('{file}', {position}, {})", HANG_TIMEOUT.as_secs());
        ensure!(replica.number(&wait).await.context("replication has stopped")? >= 0, "the replica lags");
        Ok(replica)
    }

    async fn make_read_only(session: &mut Session) -> Result<()> {
        session.execute("SET GLOBAL read_only = ON").await
    }
}

impl Replicated for Postgres {
    const KIND: Kind = Kind::Postgres;
    const PROMOTE: &str = "SELECT pg_promote()";

    async fn start_pair() -> Result<(Self, Self)> {
        let primary = postgres::start_installed();
        let standby = primary.start_standby()?;
        Ok((primary, standby))
    }

    async fn wait_for(&self, replica: &Self) -> Result<Session> {
        let mut primary = Session::open(&self.url("postgres")).await?;
        let position = primary.number("SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint").await?;
        let mut replica = Session::open(&replica.url("postgres")).await?;
        let replayed = "SELECT (pg_last_wal_replay_lsn() - '0/0')::bigint";
        until("the standby", async || Ok(replica.number(replayed).await? >= position)).await?;
        Ok(replica)
    }

    async fn make_read_only(session: &mut Session) -> Result<()> {
        // ALTER SYSTEM cannot share a query with other statements.
        for statement in [
            "SET default_transaction_read_only = off",
            "ALTER SYSTEM SET default_transaction_read_only = on",
            "SELECT pg_reload_conf()",
        ] {
            session.execute(statement).await?;
        }
        Ok(())
    }
}

pub(super) struct Cluster<S> {
    pub(super) primary: S,
    pub(super) replica: S,
    /// Leads to the primary at first.
    pub(super) address: Proxy,
}

impl<S: Replicated> Cluster<S> {
    pub(super) async fn start() -> Result<Self> {
        let (primary, replica) = S::start_pair().await?;
        Ok(Self { address: Proxy::to(primary.port()).await?, primary, replica })
    }

    /// The relays connect as the administrator, to which MySQL's `read_only` does not apply.
    pub(super) async fn setup(&self, engine: Engine) -> Result<Setup<'_>> {
        let mut setup = Setup::of_on(S::KIND, &self.primary, engine, "").await?;
        let [direct, moving] = [self.primary.port(), self.address.port()].map(|port| format!(":{port}/"));
        setup.set_url(setup.sources[0].url.replace(&direct, &moving));
        Ok(setup)
    }

    /// Waits until the replica has every commit of the primary, and returns a connection to it.
    pub(super) async fn catch_up(&self) -> Result<Session> {
        self.primary.wait_for(&self.replica).await
    }
}

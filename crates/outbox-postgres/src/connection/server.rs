//! Opens connections, reloads rotated credentials, and checks that the server is supported.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outbox_store::{ReadAgain, Refused, StoreError};
use parking_lot::{Mutex, MutexGuard};
use sqlx::postgres::{PgListener, PgPoolOptions, PgRow};
use sqlx::{ConnectOptions, PgConnection, Row, raw_sql};
use tokio::time::timeout;

use super::options::PostgresOptions;
use super::password::PasswordCache;
use crate::error::{connect_error, fetched_password_error, timed_out};

/// The timeout for opening a connection, including the TCP and TLS handshakes and authentication.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// PostgreSQL 13 introduced `xid8` and `pg_current_xact_id`, which the queries use.
const MIN_SERVER_VERSION: i32 = 130_000;

/// Opens connections to one PostgreSQL server.
pub(crate) struct Server {
    options: Mutex<PostgresOptions>,
    /// Rereads the connection URL after a failure to connect, in case the password has been rotated.
    url: Option<ReadAgain>,
    /// Supplies a password that replaces the one in the URL.
    password: Option<Arc<PasswordCache>>,
    is_utf8: AtomicBool,
    has_connected: AtomicBool,
}

impl Server {
    pub(crate) fn new(options: PostgresOptions, url: Option<ReadAgain>) -> Self {
        Self {
            options: Mutex::new(options),
            url,
            password: None,
            is_utf8: AtomicBool::new(true),
            has_connected: AtomicBool::new(false),
        }
    }

    pub(crate) fn with_password(self, password: Option<Arc<PasswordCache>>) -> Self {
        Self { password, ..self }
    }

    /// Returns whether the database's encoding is UTF8, according to the latest connection.
    pub(crate) fn is_utf8(&self) -> bool {
        self.is_utf8.load(Ordering::Relaxed)
    }

    pub(crate) fn is_behind_pooler(&self) -> bool {
        self.options().behind_pooler
    }

    /// Returns the settings that connect to the same server with the current credentials.
    pub(crate) fn settings(&self) -> (PostgresOptions, Option<ReadAgain>, Option<Arc<PasswordCache>>) {
        (self.options().clone(), self.url.clone(), self.password.clone())
    }

    fn options(&self) -> MutexGuard<'_, PostgresOptions> {
        self.options.lock()
    }

    /// Opens a connection with the given statement timeout, and checks that the server is usable.
    pub(crate) async fn connect(&self, statement_timeout: Duration) -> Result<PgConnection, StoreError> {
        self.log_in(|options| async move {
            let mut connection = options.log_in(statement_timeout).await?;
            let info = check(&mut connection).await?;
            self.is_utf8.store(info.is_utf8, Ordering::Relaxed);
            if !options.behind_pooler {
                set_session_timeouts(&mut connection).await.map_err(connect_error)?;
            }
            Ok(connection)
        })
        .await
    }

    /// Calls `open` with the current credentials. If that fails and newer ones are available,
    /// calls it once more. Every kind of connection must be opened through this function.
    pub(crate) async fn log_in<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        open: impl Fn(PostgresOptions) -> F,
    ) -> Result<T, StoreError> {
        let password = self.password(None).await?;
        let options = self.options().clone();
        match self.attempt(&open, options.clone(), password.as_deref()).await {
            Err(error) => {
                let has_new_url = self.reload_url(&options);
                let renewed = self.password(password.as_deref().filter(|_| error.is_refused())).await?;
                if !has_new_url && renewed == password {
                    return Err(error);
                }
                let options = self.options().clone();
                self.attempt(&open, options, renewed.as_deref()).await
            }
            opened => opened,
        }
    }

    /// Returns the worst-case duration of [`Self::log_in`].
    pub(crate) fn longest_login(&self) -> Duration {
        let attempts = if self.url.is_some() || self.password.is_some() { 2 } else { 1 };
        (CONNECT_TIMEOUT + self.password.as_ref().map_or(Duration::ZERO, |cache| cache.timeout)) * attempts
    }

    async fn attempt<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        open: impl Fn(PostgresOptions) -> F,
        mut options: PostgresOptions,
        password: Option<&str>,
    ) -> Result<T, StoreError> {
        if let Some(password) = password {
            options.connect = options.connect.password(password);
        }
        let opened = timeout(CONNECT_TIMEOUT, open(options)).await.map_err(|_| timed_out("connecting"))?;
        let opened = match &self.password {
            Some(cache) => opened.inspect(|_| cache.record_login()).map_err(fetched_password_error),
            None => opened,
        };
        let has_connected = self.has_connected.fetch_or(opened.is_ok(), Ordering::Relaxed);
        match opened {
            // A mistake in the setup stops a process at its start. Later, it must not make one abandon results.
            Err(StoreError::Unfit(problem)) if has_connected => Err(Refused(problem).into()),
            opened => opened,
        }
    }

    async fn password(&self, rejected: Option<&str>) -> Result<Option<String>, StoreError> {
        match &self.password {
            Some(cache) => cache.get(rejected).await.map(Some),
            None => Ok(None),
        }
    }

    /// Rereads the connection URL. Returns true if the new URL differs from the one in `tried`.
    fn reload_url(&self, tried: &PostgresOptions) -> bool {
        let Some(url) = &self.url else { return false };
        let read = match url().and_then(|url| PostgresOptions::from_url(&url).map_err(|e| e.to_string())) {
            Ok(options) => options,
            Err(error) => {
                tracing::warn!(error, "cannot connect to the database, and reloading its URL failed");
                return false;
            }
        };
        // sqlx exposes the password only through the URL. The URL is used for this comparison and never
        // logged.
        let login = |options: &PostgresOptions| {
            (options.connect.get_username().to_owned(), options.url_safe_options().to_url_lossy())
        };
        let is_new = login(&read) != login(tried);
        self.options().connect = read.connect;
        is_new
    }

    /// Opens a connection that listens for notifications on `channel`.
    pub(crate) async fn listen(
        &self,
        channels: &[&str],
        statement_timeout: Duration,
    ) -> Result<PgListener, StoreError> {
        self.log_in(|options| async move {
            let has_session = !options.behind_pooler;
            let pool = PgPoolOptions::new()
                .max_connections(1)
                .after_connect(move |connection, _| {
                    Box::pin(async move {
                        if has_session { set_session_timeouts(connection).await } else { Ok(()) }
                    })
                })
                .connect_lazy_with(options.session(statement_timeout));
            let mut listener = PgListener::connect_with(&pool).await.map_err(connect_error)?;
            // sqlx would reconnect with this password, which may have expired by then.
            listener.eager_reconnect(false);
            listener.listen_all(channels.iter().copied()).await.map_err(connect_error)?;
            Ok(listener)
        })
        .await
    }
}

impl PostgresOptions {
    /// Opens a connection with the store's settings, for running your own statements. Behind a transaction
    /// pooler, run your statements in a transaction.
    ///
    /// # Errors
    /// Returns [`StoreError::Unavailable`] if the server is unreachable or rejects the connection.
    pub async fn open(&self) -> Result<PgConnection, StoreError> {
        timeout(CONNECT_TIMEOUT, self.log_in(self.statement_timeout))
            .await
            .map_err(|_| timed_out("connecting"))?
    }

    async fn log_in(&self, statement_timeout: Duration) -> Result<PgConnection, StoreError> {
        self.try_connect(statement_timeout).await?.map_err(connect_error)
    }

    /// The outer error is that of a certificate file.
    pub(crate) async fn try_connect(
        &self,
        statement_timeout: Duration,
    ) -> Result<sqlx::Result<PgConnection>, Refused> {
        let connected = self.session(statement_timeout).connect().await;
        if connected.as_ref().is_err_and(may_be_certificate_file_error) {
            self.check_certificates()?;
        }
        Ok(connected)
    }
}

/// Returns whether the error may have been caused by a local certificate file rather than by the server.
fn may_be_certificate_file_error(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Tls(_) | sqlx::Error::Configuration(_) => true,
        sqlx::Error::Io(error) => {
            matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::InvalidData)
        }
        _ => false,
    }
}

/// Disables `idle_session_timeout` and `transaction_timeout` for the session, and sets `tcp_user_timeout`. They are
/// not startup parameters, because older servers and some proxies reject settings that they do not know.
async fn set_session_timeouts(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    raw_sql(include_str!("../sql/support/set_session_timeouts.sql")).execute(connection).await.map(drop)
}

/// The server's version and state, and the settings in effect for the relay's role.
#[derive(Clone, Debug)]
struct ServerInfo {
    version: i32,
    /// The full output of `version()`.
    name: String,
    isolation: String,
    standby: bool,
    /// Where `default_transaction_read_only` was turned on, according to `pg_settings.source`. `None` if the
    /// setting is off.
    read_only: Option<String>,
    is_utf8: bool,
}

async fn check(connection: &mut PgConnection) -> Result<ServerInfo, StoreError> {
    // An unprepared query needs only one round trip. It also works through a pooler that does not support
    // prepared statements. A prepared query would fail there and make the server look unsupported.
    let row = match raw_sql(include_str!("../sql/support/check_server.sql")).fetch_one(&mut *connection).await
    {
        Ok(row) => row,
        Err(error) => {
            // The query may have failed because the server is a different, PostgreSQL-compatible engine.
            let name: Result<String, _> =
                raw_sql("select version()").fetch_one(connection).await.and_then(|row| row.try_get(0));
            name.map_or(Ok(()), |name| reject_other_engines(&name))?;
            return Err(connect_error(error));
        }
    };
    let read = |row: PgRow| {
        Ok(ServerInfo {
            version: row.try_get(0)?,
            name: row.try_get(1)?,
            isolation: row.try_get(2)?,
            standby: row.try_get(3)?,
            read_only: row.try_get(4)?,
            is_utf8: row.try_get(5)?,
        })
    };
    let info = read(row).map_err(connect_error)?;
    info.validate().map(|()| info)
}

impl ServerInfo {
    fn validate(&self) -> Result<(), StoreError> {
        let unfit = |text: String| Err(StoreError::Unfit(text));
        reject_other_engines(&self.name)?;
        if self.version < MIN_SERVER_VERSION {
            return unfit(format!(
                "PostgreSQL {} is too old; the outbox needs 13 or newer",
                self.version / 10_000
            ));
        }
        if self.isolation != "read committed" {
            return unfit(format!(
                "default_transaction_isolation is \"{}\", but the relay requires READ COMMITTED; run ALTER \
                 ROLE <the relay's role> SET default_transaction_isolation = 'read committed'",
                self.isolation
            ));
        }
        if self.standby {
            return Err(StoreError::Unavailable("the server is a read-only standby".into()));
        }
        match self.read_only.as_deref() {
            None => Ok(()),
            Some("user" | "database user" | "client") => unfit(
                "default_transaction_read_only is on, but the relay needs to write; run ALTER ROLE <the \
                 relay's role> SET default_transaction_read_only = off"
                    .to_owned(),
            ),
            // Treat read-only mode as temporary. Administrators and hosting providers enable it while moving
            // a database, while a disk is full, or during a failover.
            Some(source) => Err(StoreError::Unavailable(
                format!("the server is read-only: default_transaction_read_only is on (source: {source})")
                    .into(),
            )),
        }
    }
}

/// Rejects PostgreSQL-compatible engines that are known not to work, based on the output of `version()`.
fn reject_other_engines(version: &str) -> Result<(), StoreError> {
    let other = [("CockroachDB", "CockroachDB"), ("-YB-", "YugabyteDB")];
    match other.into_iter().find(|(marker, _)| version.contains(marker)) {
        None => Ok(()),
        Some((_, name)) => Err(StoreError::Unfit(format!(
            "{name} is not supported, because it lacks PostgreSQL features that the outbox needs; use \
             PostgreSQL 13 or newer"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info() -> ServerInfo {
        ServerInfo {
            version: 150_004,
            name: "PostgreSQL 15.4 on x86_64-pc-linux-gnu, compiled by gcc".to_owned(),
            isolation: "read committed".to_owned(),
            standby: false,
            read_only: None,
            is_utf8: true,
        }
    }

    fn unfit(info: &ServerInfo) -> String {
        match info.validate() {
            Err(StoreError::Unfit(text)) => text,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn unsuitable_servers_are_rejected() {
        assert!(info().validate().is_ok());
        assert!(unfit(&ServerInfo { version: 120_000, ..info() }).contains("too old"));
        assert!(
            unfit(&ServerInfo { isolation: "repeatable read".to_owned(), ..info() }).contains("ALTER ROLE")
        );
        let standby = ServerInfo { standby: true, ..info() };
        assert!(matches!(standby.validate(), Err(StoreError::Unavailable(_))));
    }

    #[test]
    fn a_read_only_role_is_a_setup_error_and_a_read_only_server_is_an_outage() {
        let read_only = |source: &str| ServerInfo { read_only: Some(source.to_owned()), ..info() };
        assert!(unfit(&read_only("user")).contains("SET default_transaction_read_only = off"));
        for source in ["configuration file", "database"] {
            assert!(matches!(read_only(source).validate(), Err(StoreError::Unavailable(_))), "{source}");
        }
    }

    #[test]
    fn unsupported_engines_are_named_in_the_error() {
        for (version, name) in [
            ("CockroachDB CCL v23.1.11 (x86_64-pc-linux-gnu, built 2023/09/27)", "CockroachDB"),
            ("PostgreSQL 15.2-YB-2.25.0.0-b0 on x86_64-pc-linux-gnu", "YugabyteDB"),
        ] {
            assert!(unfit(&ServerInfo { name: version.to_owned(), ..info() }).contains(name));
        }
    }
}

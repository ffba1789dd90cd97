use std::fmt;
use std::time::Duration;

use outbox_store::StoreError;
use sqlx::ConnectOptions;
use sqlx::postgres::PgConnectOptions;

/// How to reach the database, and how a relay behaves there.
#[derive(Clone)]
pub struct PostgresOptions {
    /// Server, database, user; see [`PostgresOptions::from_url`].
    pub connect: PgConnectOptions,
    /// Schema of the outbox tables; `public` by default.
    pub schema: String,
    /// Name of the relay, written into its claims.
    pub relay: String,
    /// Most connections open for claims, settles and other short work; two more for long work come on top.
    pub max_connections: u32,
    /// Longest time for a claim or a settle, and the server's `statement_timeout`. Scans from far back, statistics and
    /// operators' commands get ten times as much.
    pub statement_timeout: Duration,
    /// A transaction pooler stands in between: no session settings are asked for; give the role a `statement_timeout`
    /// instead. The pooler must carry prepared statements over (pgbouncer from 1.21, `max_prepared_statements`).
    pub behind_pooler: bool,
    /// Idle claimers ask producers to notify. Off, they look four times a second: for applications with two-phase
    /// commits, because PostgreSQL does not prepare a transaction that has notified.
    pub wake_up: bool,
    /// Time between two safety scans: claims that look from the first row on, whatever the claimer remembers. Longer where
    /// they would cost more than a hundredth of the time.
    pub safety_scan: Duration,
}

impl PostgresOptions {
    /// Defaults for a `postgres://` URL as sqlx understands it (`postgres:///db?host=/run/postgresql&user=x` too).
    ///
    /// # Errors
    /// [`StoreError::Unfit`] when it is no such URL. The text never repeats the URL: it may hold a password.
    pub fn from_url(url: &str) -> Result<Self, StoreError> {
        Self::from_url_with_remarks(url).map(|(options, _)| options)
    }

    /// The same, and what to say of parameters that have no effect or less than they seem to have. Never a value.
    ///
    /// # Errors
    /// The same.
    pub fn from_url_with_remarks(url: &str) -> Result<(Self, Vec<String>), StoreError> {
        let (connect, remarks) = crate::url::read(url).map_err(|error| {
            StoreError::Unfit(format!(
                "not a PostgreSQL URL ({error}); expected the form \
                 postgres://user:password@host:5432/database"
            ))
        })?;
        let options = Self {
            connect,
            schema: "public".to_owned(),
            relay: format!("outbox-{}", std::process::id()),
            max_connections: 8,
            statement_timeout: Duration::from_secs(10),
            behind_pooler: false,
            wake_up: true,
            safety_scan: Duration::from_secs(60),
        };
        Ok((options, remarks))
    }

    /// Options that the driver can write as a URL: it panics at the socket's directory that it finds by itself where no host is
    /// given, at an IPv6 address without brackets, and at some users' names, which therefore stay out.
    pub(crate) fn url_safe_options(&self) -> PgConnectOptions {
        let host = self.connect.get_host();
        if host.starts_with('/') && self.connect.get_socket().is_none() {
            return self.connect.clone().username("user").socket(host);
        }
        let bare = host.contains(':') && !host.starts_with('[');
        let host = if bare { format!("[{host}]") } else { host.to_owned() };
        self.connect.clone().username("user").host(&host)
    }

    /// The options of one connection whose statements may take this long.
    pub(crate) fn session(&self, statement_timeout: Duration) -> PgConnectOptions {
        let mut connect = self.connect.clone().disable_statement_logging();
        if connect.get_application_name().is_none() {
            connect = connect.application_name("outbox");
        }
        if self.behind_pooler {
            return connect.extra_float_digits(None);
        }
        let millis = statement_timeout.as_millis();
        // A half-open client never sits on a queue's lock: the statement ends, and the server notices that it is gone.
        connect.options([
            ("statement_timeout", millis.to_string()),
            // Compiling a statement takes seconds where running it takes milliseconds.
            ("jit", "off".to_owned()),
            ("tcp_keepalives_idle", "10".to_owned()),
            ("tcp_keepalives_interval", "5".to_owned()),
            ("tcp_keepalives_count", "3".to_owned()),
        ])
    }
}

// By hand: PgConnectOptions prints the password.
impl fmt::Debug for PostgresOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresOptions")
            .field("host", &self.connect.get_host())
            .field("port", &self.connect.get_port())
            .field("database", &self.connect.get_database())
            .field("user", &self.connect.get_username())
            .field("schema", &self.schema)
            .field("relay", &self.relay)
            .field("max_connections", &self.max_connections)
            .field("statement_timeout", &self.statement_timeout)
            .field("behind_pooler", &self.behind_pooler)
            .field("wake_up", &self.wake_up)
            .field("safety_scan", &self.safety_scan)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_and_errors_omit_the_password() {
        let options = PostgresOptions::from_url("postgres://app:hunter2@db:5433/shop").unwrap();
        let shown = format!("{options:?}");
        assert!(shown.contains("shop") && !shown.contains("hunter2"), "{shown}");
        let error =
            PostgresOptions::from_url("postgres://app:hunter2@db:notaport/shop").unwrap_err().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }

    #[test]
    fn the_user_defaults_to_the_operating_system_user() {
        let user = std::process::Command::new("id").arg("-un").output().unwrap().stdout;
        let user = std::env::var("PGUSER").unwrap_or(String::from_utf8(user).unwrap().trim().to_owned());
        let options = PostgresOptions::from_url("postgres:///db").unwrap();
        assert_eq!(options.connect.get_username(), user);
    }

    #[test]
    fn every_kind_of_host_can_be_written_as_a_url() {
        // As the driver does where a server listens in the usual directory.
        let found = |directory| PgConnectOptions::new_without_pgpass().host(directory);
        for connect in [found("/run/postgresql"), found("::1"), found("db"), found("db").socket("/run/pg")] {
            let options =
                PostgresOptions { connect, ..PostgresOptions::from_url("postgres://u@h/db").unwrap() };
            options.url_safe_options().to_url_lossy();
        }
    }

    #[test]
    fn a_socket_directory_is_understood() {
        let options = PostgresOptions::from_url("postgres:///db?host=/run/postgresql&user=x").unwrap();
        assert_eq!(options.connect.get_username(), "x");
        assert_eq!(options.connect.get_database(), Some("db"));
    }
}

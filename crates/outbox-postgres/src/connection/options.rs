//! The options of a PostgreSQL store, and the session settings derived from them.

use std::fmt;
use std::time::Duration;

use outbox_store::StoreError;
use sqlx::ConnectOptions;
use sqlx::postgres::PgConnectOptions;

/// The connection settings and tuning options of a [`PostgresStore`](crate::PostgresStore).
#[derive(Clone)]
pub struct PostgresOptions {
    /// The server, database and credentials. See [`PostgresOptions::from_url`].
    pub connect: PgConnectOptions,
    /// Schema of the outbox tables; `public` by default.
    pub schema: String,
    /// Name of the relay, written into its claims.
    pub relay: String,
    /// The maximum number of connections for short statements, such as those that claim or settle a batch.
    /// The store opens one more for wake-ups, and up to two for slow statements (one if this value is 1 or 2).
    /// Connections are opened on demand, and closed after 30 idle seconds.
    pub max_connections: u32,
    /// The timeout for claiming or settling a batch. This value is also used as the server's
    /// `statement_timeout`. Full scans, statistics and operator commands may take ten times as long.
    pub statement_timeout: Duration,
    /// Whether connections go through a transaction pooler. If so, the store sets no session parameters, and
    /// you should set `statement_timeout` on the role. The pooler must support prepared statements (PgBouncer
    /// 1.21 or newer, with `max_prepared_statements`).
    pub behind_pooler: bool,
    /// Whether producers wake idle claimers with a notification. If false, idle queues are polled four times
    /// per second. Disable this for applications that use two-phase commit, because PostgreSQL cannot prepare
    /// a transaction that has sent a notification.
    pub wake_up: bool,
    /// The interval between safety scans, which start at the first row and look for events that regular
    /// claims have missed. The interval is extended if the scans would take more than 1% of the time.
    pub safety_scan: Duration,
}

impl PostgresOptions {
    /// Returns the default options for a `postgres://` URL in sqlx's syntax. Unix sockets are supported, as
    /// in `postgres:///db?host=/run/postgresql&user=x`.
    ///
    /// # Errors
    /// Returns [`StoreError::Unfit`] if the URL is invalid. The message omits the URL, which may contain a
    /// password.
    pub fn from_url(url: &str) -> Result<Self, StoreError> {
        Self::from_url_with_remarks(url).map(|(options, _)| options)
    }

    /// Parses a URL like [`Self::from_url`], and also returns warnings about parameters that are ignored.
    /// The warnings never include secret values.
    ///
    /// # Errors
    /// Returns [`StoreError::Unfit`] if the URL is invalid.
    pub fn from_url_with_remarks(url: &str) -> Result<(Self, Vec<String>), StoreError> {
        let (connect, remarks) = super::url::read(url).map_err(|error| StoreError::Unfit(error.0))?;
        Ok((Self::with_defaults(connect), remarks))
    }

    pub(crate) fn with_defaults(connect: PgConnectOptions) -> Self {
        Self {
            connect,
            schema: "public".to_owned(),
            relay: format!("outbox-{}", std::process::id()),
            max_connections: 8,
            statement_timeout: Duration::from_secs(10),
            behind_pooler: false,
            wake_up: true,
            safety_scan: Duration::from_secs(60),
        }
    }

    /// Returns options that sqlx can convert to a URL without panicking.
    ///
    /// sqlx panics if the host is an IPv6 address without brackets, or a socket directory (the default when
    /// no host is given). Such hosts are rewritten. Some user names also cause a panic, so the user name is
    /// always replaced with a placeholder.
    pub(crate) fn url_safe_options(&self) -> PgConnectOptions {
        let host = self.connect.get_host();
        if host.starts_with('/') && self.connect.get_socket().is_none() {
            return self.connect.clone().username("user").socket(host);
        }
        let bare = host.contains(':') && !host.starts_with('[');
        let host = if bare { format!("[{host}]") } else { host.to_owned() };
        self.connect.clone().username("user").host(&host)
    }

    /// Returns the options for a connection with the given statement timeout.
    pub(crate) fn session(&self, statement_timeout: Duration) -> PgConnectOptions {
        // Clones share a cached TLS configuration. Setting the mode detaches this one, so that it reads renewed certificates.
        let mut connect =
            self.connect.clone().ssl_mode(self.connect.get_ssl_mode()).disable_statement_logging();
        if connect.get_application_name().is_none() {
            connect = connect.application_name("outbox");
        }
        if self.behind_pooler {
            return connect.extra_float_digits(None);
        }
        let millis = statement_timeout.as_millis();
        // The timeout and the keepalives stop a half-open connection from holding a queue lock indefinitely.
        connect.options([
            ("statement_timeout", millis.to_string()),
            // JIT compilation can add seconds to a statement that otherwise takes milliseconds.
            ("jit", "off".to_owned()),
            ("tcp_keepalives_idle", "10".to_owned()),
            ("tcp_keepalives_interval", "5".to_owned()),
            ("tcp_keepalives_count", "3".to_owned()),
        ])
    }
}

// Implemented manually because the `Debug` output of `PgConnectOptions` includes the password.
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
        // sqlx sets the host like this when it finds a socket in the default directory.
        let found = |directory| PgConnectOptions::new_without_pgpass().host(directory);
        for connect in [found("/run/postgresql"), found("::1"), found("db"), found("db").socket("/run/pg")] {
            let options =
                PostgresOptions { connect, ..PostgresOptions::from_url("postgres://u@h/db").unwrap() };
            options.url_safe_options().to_url_lossy();
        }
    }

    #[test]
    fn a_url_with_a_socket_directory_is_parsed() {
        let options = PostgresOptions::from_url("postgres:///db?host=/run/postgresql&user=x").unwrap();
        assert_eq!(options.connect.get_username(), "x");
        assert_eq!(options.connect.get_database(), Some("db"));
    }
}

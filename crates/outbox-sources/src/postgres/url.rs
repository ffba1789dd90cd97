//! Parses a source's URL by the store's rules.

use sqlx::postgres::PgConnectOptions;

use crate::connections::SourceUrl;
use crate::names::Pattern;
use crate::settings::PostgresLogin;

pub(super) struct PostgresUrl {
    pub(super) login: PostgresLogin,
    pub(super) options: PgConnectOptions,
    pub(super) database: String,
    pub(super) pattern: Option<Pattern>,
    pub(super) warnings: Vec<String>,
}

impl SourceUrl for PostgresUrl {
    fn parse_again(&self, text: &str) -> Result<Self, String> {
        Self::parse(self.login, text)
    }

    fn is_pattern(&self) -> bool {
        self.pattern.is_some()
    }
}

impl PostgresUrl {
    pub(super) fn parse(login: PostgresLogin, text: &str) -> Result<Self, String> {
        let (options, warnings) = (login.parse)(text)?;
        let database = options.get_database().unwrap_or(options.get_username()).to_owned();
        Ok(Self { login, options, pattern: Pattern::parse(&database)?, database, warnings })
    }

    pub(super) fn is_same_database(&self, other: &Self) -> bool {
        let (one, two) = (&self.options, &other.options);
        (one.get_host(), one.get_socket(), one.get_port(), &self.database)
            == (two.get_host(), two.get_socket(), two.get_port(), &other.database)
    }
}

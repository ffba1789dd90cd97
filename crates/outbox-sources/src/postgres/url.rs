//! Parses a source's URL by the store's rules.

use outbox_postgres::{Config, PostgresOptions};
use outbox_store::Database;

use crate::connections::SourceUrl;
use crate::names::Pattern;

pub(super) struct PostgresUrl {
    pub(super) options: PostgresOptions,
    pub(super) database: String,
    pub(super) pattern: Option<Pattern>,
    pub(super) warnings: Vec<String>,
}

impl SourceUrl for PostgresUrl {
    fn parse(text: &str) -> Result<Self, String> {
        let url = Config::default().normalize_url(text);
        let (options, remarks) = url
            .and_then(|url| PostgresOptions::from_url_with_remarks(&url))
            .map_err(|error| error.to_string())?;
        let database = options.connect.get_database().unwrap_or(options.connect.get_username()).to_owned();
        let warnings = remarks.iter().map(|remark| remark.replace("store.postgres.", "source.")).collect();
        Ok(Self { options, pattern: Pattern::parse(&database)?, database, warnings })
    }

    fn is_pattern(&self) -> bool {
        self.pattern.is_some()
    }
}

impl PostgresUrl {
    pub(super) fn is_same_database(&self, other: &Self) -> bool {
        let (one, two) = (&self.options.connect, &other.options.connect);
        (one.get_host(), one.get_socket(), one.get_port(), &self.database)
            == (two.get_host(), two.get_socket(), two.get_port(), &other.database)
    }
}

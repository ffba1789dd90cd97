//! Applies the store's rules for URLs and TLS to a source, which sets its parameters in each transaction.

use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::PgConnection;
use sqlx::postgres::PgConnectOptions;

use crate::PostgresOptions;
use crate::connection::url;
use crate::error::tls_hint;

/// Parses a URL, and returns the warnings about it.
///
/// # Errors
/// Returns an error if the URL is invalid. It omits the password.
pub fn parse(text: &str) -> Result<(PgConnectOptions, Vec<String>), String> {
    let (options, remarks) =
        url::normalize(text).and_then(|text| url::read(&text)).map_err(|refused| refused.0)?;
    Ok((options, remarks.iter().map(|remark| remark.replace("store.postgres.", "source.")).collect()))
}

/// Opens a connection without session settings. Only the errors of TLS get advice.
pub fn connect(connect: PgConnectOptions) -> BoxFuture<'static, sqlx::Result<PgConnection>> {
    Box::pin(async {
        let options = PostgresOptions { behind_pooler: true, ..PostgresOptions::with_defaults(connect) };
        let connected = options.try_connect(Duration::ZERO).await;
        connected.map_err(|refused| sqlx::Error::Configuration(refused.into()))?.map_err(|error| {
            let text = error
                .as_database_error()
                .map_or_else(|| error.to_string(), |cause| cause.message().to_owned());
            tls_hint(&text).map_or(error, |hint| sqlx::Error::Configuration(format!("{text}; {hint}").into()))
        })
    })
}

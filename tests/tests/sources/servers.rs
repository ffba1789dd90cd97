//! What the tests need from the server of a source, whatever its engine.

use anyhow::Result;
use async_trait::async_trait;
use outbox_tests::mysql::{self, MySql};
use outbox_tests::postgres::Postgres;

#[async_trait(?Send)]
pub(crate) trait Server {
    fn port(&self) -> u16;

    /// Returns the administrator's URL.
    fn url(&self, database: &str) -> String;

    /// `login` has the form `USER` or `USER:PASSWORD`.
    fn url_as(&self, login: &str, database: &str) -> String;

    /// Creates a database, and returns its name.
    async fn add_database(&self) -> Result<String>;

    async fn add_named_database(&self, name: &str) -> Result<()>;

    fn crash_and_restart(&self) -> Result<()>;
}

#[async_trait(?Send)]
impl Server for MySql {
    fn port(&self) -> u16 {
        self.port()
    }

    fn url(&self, database: &str) -> String {
        self.url(database)
    }

    fn url_as(&self, login: &str, database: &str) -> String {
        self.url_as(login, database)
    }

    async fn add_database(&self) -> Result<String> {
        self.create_database().await
    }

    async fn add_named_database(&self, name: &str) -> Result<()> {
        mysql::execute(&mut self.connect("mysql").await?, &format!("CREATE DATABASE `{name}`")).await
    }

    fn crash_and_restart(&self) -> Result<()> {
        self.restart()
    }
}

#[async_trait(?Send)]
impl Server for Postgres {
    fn port(&self) -> u16 {
        self.port()
    }

    fn url(&self, database: &str) -> String {
        self.url(database)
    }

    fn url_as(&self, login: &str, database: &str) -> String {
        self.url(database).replace("postgres@", &format!("{login}@"))
    }

    async fn add_database(&self) -> Result<String> {
        Ok(self.create_database().await?.replace(&self.url(""), ""))
    }

    async fn add_named_database(&self, name: &str) -> Result<()> {
        self.create_database_named(name).await.map(drop)
    }

    fn crash_and_restart(&self) -> Result<()> {
        self.stop_immediately()?;
        self.launch()
    }
}

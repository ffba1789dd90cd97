//! Commits single events at random times, as an application would.

use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join_all;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sqlx::MySqlConnection;
use sqlx::query::Query;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::scenario::{Scenario, queue_name};
use crate::engine::Engine;
use crate::producers::Writer;
use crate::program::Program;
use crate::source::{self, Source};
use crate::textbook;

/// The `application_name` of the sessions that insert the events.
pub(super) const SESSION_NAME: &str = "bench-application";

const KEY_COUNT: u64 = 5_000;
const PAYLOAD_BYTES: usize = 500;

/// With one connection, a slow flush would delay the following events.
const SERVER_CONNECTIONS: usize = 4;

const POSTGRES_INSERT: &str =
    "INSERT INTO outbox_tasks (aggregate_id, payload, aggregate_type, queue) VALUES ($1, $2::json, $3, $4)";
const SQLITE_INSERT: &str =
    "INSERT INTO outbox_tasks (aggregate_id, payload, aggregate_type, queue) VALUES (?1, ?2, ?3, ?4)";
const MYSQL_INSERT: &str =
    "INSERT INTO outbox_tasks (aggregate_id, payload, aggregate_type, queue) VALUES (?, ?, ?, ?)";

pub(super) struct Application<'a> {
    writers: Vec<Session>,
    scenario: &'a Scenario,
    program: Program<'a>,
    payload: String,
    random: StdRng,
}

/// A connection to the database that the application writes to.
enum Session {
    Writer(Writer),
    MySql(MySqlConnection),
}

/// One INSERT statement with its parameters.
struct Insert {
    sql: &'static str,
    parameters: Vec<String>,
}

impl<'a> Application<'a> {
    /// Opens the connections. The same `seed` gives every program the same events at the same times.
    pub(super) async fn connect(
        engine: Engine,
        url: &str,
        source: Option<&mut Source>,
        scenario: &'a Scenario,
        program: Program<'a>,
        seed: u64,
    ) -> Result<Self> {
        let (connections, url) = match engine {
            Engine::Postgres => (SERVER_CONNECTIONS, format!("{url}?application_name={SESSION_NAME}")),
            Engine::Sqlite => (1, url.to_owned()),
        };
        let mut writers = Vec::new();
        if let Some(source) = source {
            for _ in 0..SERVER_CONNECTIONS {
                writers.push(match source.connect_application().await? {
                    source::Session::MySql(db) => Session::MySql(db),
                    source::Session::Postgres(db) => Session::Writer(Writer::Postgres(db)),
                });
            }
        } else {
            for _ in 0..connections {
                writers.push(Session::Writer(Writer::connect(engine, &url).await?));
            }
        }
        let mut random = StdRng::seed_from_u64(seed);
        let pad = Alphanumeric.sample_string(&mut random, PAYLOAD_BYTES - r#"{"n":0,"pad":""}"#.len());
        Ok(Self { writers, scenario, program, payload: format!(r#"{{"n":0,"pad":"{pad}"}}"#), random })
    }

    /// Commits `rate` events per second for `duration`, and returns their number.
    pub(super) async fn write(&mut self, rate: u32, duration: Duration) -> Result<u32> {
        // Uniformly random times are Poisson arrivals with a fixed total, so every run has the exact rate.
        let count = u32::try_from((duration * rate).as_secs())?;
        let mut schedule: Vec<_> =
            (0..count).map(|_| (duration.mul_f64(self.random.random()), self.next_insert())).collect();
        schedule.sort_by_key(|(offset, _)| *offset);
        let (start, connections, schedule) = (Instant::now(), self.writers.len(), &schedule);
        try_join_all(self.writers.iter_mut().enumerate().map(|(index, writer)| async move {
            for (offset, insert) in schedule.iter().skip(index).step_by(connections) {
                sleep_until(start + *offset).await;
                insert.commit(writer).await?;
            }
            anyhow::Ok(())
        }))
        .await?;
        sleep_until(start + duration).await;
        Ok(count)
    }

    fn next_insert(&mut self) -> Insert {
        // A job without an ordering key has this type and a unique id.
        let (key_type, keys) =
            if self.scenario.has_jobs { ("outbox-job", u64::MAX) } else { ("Order", KEY_COUNT) };
        let key = self.random.random_range(0..keys).to_string();
        let queue = queue_name(self.random.random_range(0..self.scenario.busy_queues));
        let (sql, rest) = match (self.program, &self.writers[0]) {
            (_, Session::MySql(_)) => (MYSQL_INSERT, vec![key_type.to_owned(), queue]),
            (Program::Textbook, Session::Writer(Writer::Postgres(_))) => {
                (textbook::POSTGRES_INSERT, Vec::new())
            }
            (Program::Textbook, Session::Writer(Writer::Sqlite(_))) => {
                (textbook::SQLITE_INSERT, vec![Uuid::now_v7().to_string()])
            }
            (_, Session::Writer(Writer::Postgres(_))) => (POSTGRES_INSERT, vec![key_type.to_owned(), queue]),
            (_, Session::Writer(Writer::Sqlite(_))) => (SQLITE_INSERT, vec![key_type.to_owned(), queue]),
        };
        Insert { sql, parameters: [key, self.payload.clone()].into_iter().chain(rest).collect() }
    }
}

impl Insert {
    async fn commit(&self, writer: &mut Session) -> Result<()> {
        let values = self.parameters.iter();
        match writer {
            Session::MySql(db) => _ = values.fold(sqlx::query(self.sql), Query::bind).execute(db).await?,
            Session::Writer(Writer::Postgres(db)) => {
                _ = values.fold(sqlx::query(self.sql), Query::bind).execute(db).await?;
            }
            Session::Writer(Writer::Sqlite(db)) => {
                _ = values.fold(sqlx::query(self.sql), Query::bind).execute(db).await?;
            }
        }
        Ok(())
    }
}

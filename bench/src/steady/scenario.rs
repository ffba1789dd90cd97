//! Parses a row of the benchmark, such as `100:relays=2:queues=20`.

use std::str::FromStr;

use anyhow::{Context, Error, Result, bail, ensure};
use serde_json::Value;

/// The traffic and the configuration of one row.
#[derive(Clone, Debug, Default)]
pub(super) struct Scenario {
    /// The row as it is written on the command line.
    pub(super) name: String,
    /// Events per second, in all queues together.
    pub(super) rate: u32,
    pub(super) relays: u32,
    pub(super) busy_queues: u32,
    pub(super) empty_queues: u32,
    pub(super) has_jobs: bool,
    /// Lines of TOML for every queue.
    pub(super) settings: String,
}

impl Scenario {
    /// Returns whether the row has events and no options, for which the baselines have no equivalent.
    pub(super) fn suits_baselines(&self) -> bool {
        self.rate > 0 && !self.name.contains(':')
    }

    /// Returns the names of all queues, starting with the busy ones.
    pub(super) fn queues(&self) -> impl Iterator<Item = String> {
        (0..self.busy_queues + self.empty_queues).map(queue_name)
    }
}

pub(super) fn queue_name(index: u32) -> String {
    format!("q{index}")
}

impl FromStr for Scenario {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        let mut parts = name.split(':');
        let rate = parts.next().and_then(|rate| rate.parse().ok());
        let rate = rate.context("a row must start with the number of events per second")?;
        let mut scenario = Self { name: name.to_owned(), rate, relays: 1, busy_queues: 1, ..Self::default() };
        for part in parts {
            match part.split_once('=') {
                Some(("relays", count)) => scenario.relays = count.parse()?,
                Some(("queues", count)) => scenario.busy_queues = count.parse()?,
                Some(("empty", count)) => scenario.empty_queues = count.parse()?,
                Some((setting, text)) => {
                    // Numbers, booleans and strings have the same syntax in JSON and TOML.
                    let value = text.parse().unwrap_or_else(|_| Value::from(text));
                    scenario.settings += &format!("{setting} = {value}\n");
                }
                None if part == "jobs" => scenario.has_jobs = true,
                None => bail!("unknown option {part:?}: use jobs or NAME=VALUE"),
            }
        }
        ensure!(scenario.relays > 0 && scenario.busy_queues > 0, "relays and queues must be at least 1");
        Ok(scenario)
    }
}

#[test]
fn a_row_has_a_rate_counts_and_queue_settings() {
    let row: Scenario = "100:relays=2:queues=3:empty=4:batch=50:claim_interval=0s".parse().unwrap();
    assert_eq!((row.rate, row.relays, row.busy_queues, row.queues().count()), (100, 2, 3, 7));
    assert_eq!(row.settings, "batch = 50\nclaim_interval = \"0s\"\n");
    for invalid in ["", "jobs", "10:job", "10:queues=0", "10:relays=two"] {
        assert!(invalid.parse::<Scenario>().is_err(), "{invalid}");
    }
}

//! Runs the recipe in `deploy/litestream` with the real Litestream, and loses the database twice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::process::{Relay, child_command, outbox_bin, wait_until};
use outbox_tests::sqlite_shell::shell;
use tempfile::TempDir;

const RECIPE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/litestream");

/// The number of events that each crash loses. The margin is only just above it.
const LOST: usize = 30;
const UNSETTLED: &str = "SELECT id FROM outbox_tasks WHERE settled_at IS NULL";

fn find_litestream() -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?).map(|path| path.join("litestream")).find(|path| path.is_file())
}

/// The recipe, with its paths moved into a temporary directory.
struct Host(TempDir);

impl Host {
    fn new(litestream: &Path) -> Result<Self> {
        let host = Self(TempDir::new()?);
        for directory in ["bin", "data", "log"] {
            fs::create_dir(host.path(directory))?;
        }
        std::os::unix::fs::symlink(litestream.canonicalize()?, host.path("bin/litestream"))?;
        std::os::unix::fs::symlink(outbox_bin()?.canonicalize()?, host.path("bin/outbox"))?;
        for name in ["litestream.yml", "outbox.toml"] {
            let mut text = fs::read_to_string(Path::new(RECIPE).join(name))?;
            for (from, to) in
                [("/var/lib/app", "data"), ("/mnt/backup/app", "replica"), ("/var/log/app", "log")]
            {
                text = text.replace(from, &host.path(to).to_string_lossy());
            }
            fs::write(host.path(name), text)?;
        }
        Ok(host)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<()> {
        let search = format!("{}:{}", self.path("bin").display(), env::var("PATH")?);
        let mut command = child_command(program);
        command.args(arguments).current_dir(self.0.path()).env_clear().env("PATH", search);
        let output = command.env("LITESTREAM_CONFIG", self.path("litestream.yml")).output()?;
        ensure!(output.status.success(), "{program} {arguments:?}: {output:?}");
        Ok(())
    }

    fn restore(&self) -> Result<()> {
        let (database, margin) = (self.path("data/app.db"), (LOST + 1).to_string());
        self.run(&format!("{RECIPE}/restore.sh"), &[&database.to_string_lossy(), &margin])
    }

    fn litestream(&self) -> Result<Relay> {
        let config = self.path("litestream.yml");
        let arguments = ["replicate", "-config", &config.to_string_lossy()];
        Relay::start_program(&self.path("bin/litestream"), &arguments, &self.path("litestream.log"))
    }

    fn relay(&self) -> Result<Relay> {
        Relay::start(&self.path("outbox.toml"), &["run", "--set", "http.listen=off"], &self.path("relay.log"))
    }

    fn sql(&self, sql: &str) -> Result<String> {
        shell(&self.path("data/app.db"), sql)
    }

    fn insert(&self, count: usize) -> Result<()> {
        let insert =
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', '1', '{}');";
        self.sql(&insert.repeat(count)).map(drop)
    }

    fn drain(&self, relay: &Relay) -> Result<()> {
        wait_until("all events are delivered", HANG_TIMEOUT, || {
            self.sql(UNSETTLED).is_ok_and(|ids| ids.is_empty())
        })
        .with_context(|| relay.log())
    }

    /// Counts the events in the replica.
    fn replicated(&self) -> Result<usize> {
        let directory = TempDir::new()?;
        let (copy, database) = (directory.path().join("copy.db"), self.path("data/app.db"));
        self.run("litestream", &["restore", "-o", &copy.to_string_lossy(), &database.to_string_lossy()])?;
        Ok(shell(&copy, "SELECT count(*) FROM outbox_tasks")?.parse()?)
    }

    /// Returns the seq and id of every delivery so far.
    fn deliveries(&self) -> Result<Vec<(i64, String)>> {
        let parse = |line: &str| {
            let event: serde_json::Value = serde_json::from_str(line)?;
            event["seq"].as_i64().zip(event["id"].as_str().map(str::to_owned)).context("no seq or id")
        };
        fs::read_to_string(self.path("log/events.jsonl"))?.lines().map(parse).collect()
    }
}

#[test]
fn restored_events_are_delivered_and_no_seq_is_reused() -> Result<()> {
    let Some(program) = find_litestream() else {
        outbox_tests::skip("litestream is not in PATH: scripts/test integrations installs it");
        return Ok(());
    };
    let host = Host::new(&program)?;
    ensure!(
        host.restore().is_err() && !host.path("data/app.db").exists(),
        "a missing replica went unnoticed"
    );
    host.run("outbox", &["migrate", "up"])?;
    host.restore().context("the first start, without a replica")?;
    let (mut litestream, mut relay) = (host.litestream()?, host.relay()?);
    host.insert(50)?;
    host.drain(&relay)?;
    relay.kill();
    host.insert(20)?;
    wait_until("the replica has every event", HANG_TIMEOUT, || {
        host.replicated().is_ok_and(|count| count == 70)
    })
    .with_context(|| litestream.log())?;
    // From here on, no event reaches the replica.
    litestream.kill();
    let undelivered = host.sql(UNSETTLED)?;
    ensure!(undelivered.lines().count() == 20);

    for life in 0..3 {
        if life > 0 {
            fs::remove_dir_all(host.path("data"))?;
            fs::create_dir(host.path("data"))?;
            host.restore()?;
            ensure!(host.sql("PRAGMA integrity_check")? == "ok");
            ensure!(
                host.sql("SELECT count(*) FROM outbox_tasks")? == "70",
                "the crash must lose the newest events"
            );
        }
        let earlier = host.deliveries()?.len();
        let mut relay = host.relay()?;
        host.insert(LOST)?;
        host.drain(&relay)?;
        relay.kill();
        let delivered: BTreeSet<String> =
            host.deliveries()?.into_iter().skip(earlier).map(|(_, id)| id).collect();
        ensure!(undelivered.lines().all(|id| delivered.contains(id)), "a restored event was not delivered");
    }

    let mut ids = BTreeMap::new();
    for (seq, id) in host.deliveries()? {
        ensure!(*ids.entry(seq).or_insert_with(|| id.clone()) == id, "seq {seq} was used for two events");
    }
    ensure!(ids.len() == 70 + 3 * LOST, "{} events were delivered", ids.len());

    // A start without a loss keeps the events that the replica does not have yet, and replication continues.
    host.restore()?;
    let litestream = host.litestream()?;
    host.insert(1)?;
    wait_until("replication continues", HANG_TIMEOUT, || {
        host.replicated().is_ok_and(|count| count == 71 + LOST)
    })
    .with_context(|| litestream.log())
}

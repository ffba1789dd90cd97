//! Validates the files in `deploy/` with Docker Compose, systemd, promtool and the current relay.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::free_port;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{free_address, scrape};
use outbox_tests::process::{Relay, outbox_bin, wait_until};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);

fn deploy(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(path)
}

/// Runs a program. Returns `None` if it is not installed.
fn run(program: &str, arguments: &[&str]) -> Option<Output> {
    Command::new(program).args(arguments).output().ok()
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn the_compose_file_is_valid() -> Result<()> {
    let path = deploy("compose/compose.yaml").display().to_string();
    let plugin = run("docker", &["compose", "version"]).is_some_and(|output| output.status.success());
    let output = if plugin {
        run("docker", &["compose", "--file", &path, "config"])
    } else {
        run("docker-compose", &["--file", &path, "config"])
    };
    let Some(output) = output else {
        outbox_tests::skip("docker compose is not installed");
        return Ok(());
    };
    ensure!(
        output.status.success() && text(&output).contains("service_completed_successfully"),
        "{}",
        text(&output)
    );
    Ok(())
}

#[test]
fn systemd_accepts_the_units_with_a_low_exposure_score() -> Result<()> {
    if run("systemd-analyze", &["--version"]).is_none() {
        outbox_tests::skip("systemd-analyze is not installed");
        return Ok(());
    }
    ["outbox.service", "outbox-work@.service"].into_iter().try_for_each(check_unit)
}

/// The metric `process_start_time_seconds` needs the boot time in `/proc/stat`, which `ProcSubset=pid` hides.
#[test]
fn no_unit_hides_the_boot_time() -> Result<()> {
    for entry in fs::read_dir(deploy("systemd"))? {
        let path = entry?.path();
        let unit = fs::read_to_string(&path)?;
        let mut subsets = unit.lines().filter_map(|line| line.strip_prefix("ProcSubset="));
        ensure!(subsets.all(|subset| subset == "all"), "{} restricts ProcSubset", path.display());
    }
    Ok(())
}

fn check_unit(file: &str) -> Result<()> {
    // `systemd-analyze` checks that the executable exists, so point a copy of the unit at the test binary.
    let directory = TempDir::new()?;
    let name = file.replace('@', "@mail");
    let unit = directory.path().join(&name);
    let here = outbox_bin()?.display().to_string();
    fs::write(
        &unit,
        fs::read_to_string(deploy("systemd").join(file))?.replace("/usr/local/bin/outbox", &here),
    )?;
    let path = unit.display().to_string();
    let verify =
        run("systemd-analyze", &["verify", "--recursive-errors=no", &path]).context("systemd-analyze")?;
    ensure!(verify.status.success() && !text(&verify).contains(&name), "{}", text(&verify));
    let exposure = run("systemd-analyze", &["security", "--offline=true", "--threshold=20", &path]);
    let exposure = exposure.context("systemd-analyze")?;
    ensure!(exposure.status.success(), "the exposure score is above 2.0: {}", text(&exposure));
    Ok(())
}

#[test]
fn the_relay_accepts_the_configuration_that_compose_mounts() -> Result<()> {
    let directory = TempDir::new()?;
    let config = deploy("compose/outbox.toml");
    // `config show` only prints the configuration. `migrate sql` also validates it.
    for (number, arguments) in [["config", "show"], ["migrate", "sql"]].iter().enumerate() {
        let mut arguments = arguments.to_vec();
        arguments.extend(["--set", "store.url=postgres://outbox:outbox@postgres/outbox"]);
        let mut outbox = Relay::start(&config, &arguments, &directory.path().join(number.to_string()))?;
        ensure!(outbox.wait(TIMEOUT)?.success(), "{arguments:?}: {}", outbox.log());
        ensure!(!outbox.log().replace("raise warning", "").contains("warning"), "{}", outbox.log());
        ensure!(number > 0 || outbox.log().contains("kafka:9092"), "{}", outbox.log());
    }
    Ok(())
}

#[test]
fn the_image_and_the_workflows_use_the_toolchain_of_the_workspace() -> Result<()> {
    let toolchain = fs::read_to_string(deploy("../rust-toolchain.toml"))?;
    let channel = toolchain.split('"').nth(1).context("no channel in rust-toolchain.toml")?;
    let dockerfile = fs::read_to_string(deploy("docker/Dockerfile"))?;
    ensure!(
        dockerfile.contains(&format!("ARG RUST={channel}\n")),
        "the Dockerfile does not use Rust {channel}"
    );
    for name in ["long", "release", "test"] {
        let workflow = fs::read_to_string(deploy(&format!("../.github/workflows/{name}.yml")))?;
        ensure!(
            workflow.contains(&format!("image: rust:{channel}-")),
            "{name}.yml does not use Rust {channel}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_image_healthcheck_detects_a_running_relay() -> Result<()> {
    let fixture = Fixture::new(
        Engine::Sqlite,
        "[queues.default]\nsink = \"null\"\n[sinks.null]\ntype = \"null\"\n".into(),
    );
    let fixture = fixture.await?;
    let port = free_port()?;
    let healthy = || -> Result<bool> {
        let mut check = Command::new(deploy("docker/healthcheck"));
        Ok(check.env("OUTBOX_HTTP__LISTEN", format!("[::]:{port}")).output()?.status.success())
    };
    ensure!(!healthy()?, "the health check passed with no relay running");
    let mut relay = fixture.relay_listening("relay", &format!("127.0.0.1:{port}"))?;
    wait_until("a healthy relay", TIMEOUT, || healthy().unwrap_or(false))?;
    relay.kill();
    ensure!(!healthy()?, "the health check passed after the relay was killed");
    Ok(())
}

/// Uses promtool to check that the alert rules fire as expected and that metric names follow the conventions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prometheus_accepts_rules_and_metrics() -> Result<()> {
    let test = |name: &str| format!("{}/prometheus/{name}_test.yaml", env!("CARGO_MANIFEST_DIR"));
    let rules = deploy("prometheus/rules.yaml").display().to_string();
    for arguments in [
        ["check", "rules", &rules],
        ["test", "rules", &test("rules")],
        ["test", "rules", &test("day")],
        ["test", "rules", &test("restarts")],
        ["test", "rules", &test("histories")],
    ] {
        let output = run("promtool", &arguments).context("promtool: is the package prometheus installed?")?;
        ensure!(output.status.success(), "{}", text(&output));
    }

    let config = "[queues.default]\nsink = \"out\"\n[sinks.out]\ntype = \"null\"\n\
                  [queues.jobs]\nworkers = true\n\
                  [queues.customers]\nsink = \"customers\"\n[sinks.customers]\ntype = \"http\"\nendpoints = true\n\
                  [schedules.yearly]\ncron = \"@yearly\"\nqueue = \"jobs\"\n";
    let mut fixture = Fixture::new(Engine::Sqlite, config.to_owned()).await?;
    fixture
        .execute(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('lost', 'Order', '1')",
        )
        .await?;
    fixture.insert("a", 1).await?;
    let address = free_address()?;
    let started = UNIX_EPOCH.elapsed()?.as_secs_f64();
    let relay = fixture.relay_listening("relay", &address)?;
    let is_there = || {
        let expected =
            ["outbox_relays 1", "process_open_fds", "outbox_schedule_late_seconds", "outbox_endpoints{"];
        scrape(&address).is_ok_and(|text| expected.iter().all(|metric| text.contains(metric)))
    };
    wait_until("the metrics include the relay's own heartbeat", TIMEOUT, is_there)
        .with_context(|| relay.log())?;
    let scraped = scrape(&address)?;
    let (_, metrics) = scraped.split_once("\r\n\r\n").context("the body is missing")?;
    let mut lint = Command::new("promtool").args(["check", "metrics"]).stdin(Stdio::piped()).spawn()?;
    lint.stdin.take().context("promtool has no stdin")?.write_all(metrics.as_bytes())?;
    ensure!(lint.wait()?.success(), "{metrics}");
    let start_time = metrics.lines().find_map(|line| line.strip_prefix("process_start_time_seconds "));
    let start_time: f64 = start_time.context("the start time is missing")?.parse()?;
    ensure!((start_time - started).abs() < TIMEOUT.as_secs_f64(), "{start_time} is not close to {started}");

    for file in ["prometheus/rules.yaml", "grafana/outbox.json"] {
        let text = fs::read_to_string(deploy(file))?;
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        for name in words.filter(|word| word.starts_with("outbox_")) {
            ensure!(metrics.contains(&format!("\n{name}")), "{file}: the relay does not export {name}");
        }
    }
    Ok(())
}

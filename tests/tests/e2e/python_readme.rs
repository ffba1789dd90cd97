//! Runs the first example of the Python client's README from the source tree, without any Python package.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::job_queue::stop;
use outbox_tests::process::{Relay, outbox_bin};
use outbox_tests::sqlite_shell::shell;
use tempfile::TempDir;

const README: &str = include_str!("../../../clients/python/README.md");
const CLIENT_SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/python/src");

#[tokio::test]
async fn the_first_job_runs() -> Result<()> {
    let temporary = TempDir::new()?;
    let directory = temporary.path();
    let example =
        README.split("```").find_map(|block| block.strip_prefix("python\n")).context("no example")?;
    fs::write(directory.join("jobs.py"), example)?;
    symlink(outbox_bin()?, directory.join("outbox"))?;
    // The option -S hides the installed packages, so the engine comes from PATH.
    let python = |arguments: &str| {
        let script = format!(r#"cd "$0" && PATH="$0:$PATH" PYTHONPATH="$1" exec python3 -BSu {arguments}"#);
        let arguments = ["-c", &script, &directory.display().to_string(), CLIENT_SOURCE];
        Relay::start_program(Path::new("sh"), &arguments, &directory.join("log"))
    };

    let mut producer = python("jobs.py")?;
    ensure!(producer.wait(HANG_TIMEOUT)?.success(), "{}", producer.log());
    let mut worker = python("-m outbox_client worker jobs:app")?;
    worker.wait_for_log("Welcome, a@example.org", HANG_TIMEOUT).await?;
    stop(&mut worker)?;
    assert_eq!(shell(&directory.join("app.db"), "SELECT status FROM outbox_tasks")?, "PUBLISHED");
    Ok(())
}

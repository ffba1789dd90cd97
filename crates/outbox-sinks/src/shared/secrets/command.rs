//! Parses and runs a command that prints a secret, such as `store.password_command`.

use std::fmt;
use std::io;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::shared::secrets::secret::{HIDDEN, Secret};

/// How long to keep reading after the command has exited. An agent that it started may keep its pipes open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// How much of each output stream is kept. PostgreSQL accepts no longer password.
const MAX_OUTPUT_BYTES: u64 = 64 * 1024;

/// How much of the end of standard error an error message quotes.
const MAX_QUOTED_BYTES: usize = 1000;

/// A program and its arguments. `Debug` and `Serialize` print `***`, because an argument may be a secret.
#[derive(Clone)]
pub struct SecretCommand {
    program: String,
    arguments: Vec<String>,
}

impl SecretCommand {
    /// The time limit for one run. The command-line tools of cloud providers can take several seconds to start.
    pub const TIMEOUT: Duration = Duration::from_secs(30);

    /// Runs the command and returns the secret that it printed.
    ///
    /// # Errors
    /// Returns an error that names `setting`, and calls the secret a `noun`. It never quotes standard output.
    pub async fn run(self, setting: &str, noun: &str) -> Result<String, String> {
        let mut running = self.spawn().map_err(|error| {
            let fix = match self.program.as_str() {
                "sh" => {
                    "if there is no shell, write the command as an array, such as [\"program\", \"argument\"]"
                }
                _ => "check that the array's first element is only the name or path of an executable file",
            };
            // Quote only the first word, because a whole command line may have been given as the program.
            let program = self.program.split_whitespace().next().unwrap_or_default();
            let rest = if program == self.program { "" } else { " (followed by a space and more text)" };
            format!("{setting} cannot start {program:?}{rest}: {error}; {fix}")
        })?;
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        let problem = match timeout(Self::TIMEOUT, running.wait(&mut stdout, &mut stderr)).await {
            Err(_) => format!("timed out after {}", humantime::format_duration(Self::TIMEOUT)),
            Ok(Err(error)) => format!("failed ({error})"),
            Ok(Ok(_)) if stdout.len() as u64 >= MAX_OUTPUT_BYTES => "printed 64 KiB or more".to_owned(),
            Ok(Ok(status)) if !status.success() => format!("failed ({status})"),
            Ok(Ok(_)) => match single_line(&stdout) {
                Ok("") => format!("printed no {noun}"),
                Ok(secret) => return Ok(secret.to_owned()),
                Err(problem) => problem.to_owned(),
            },
        };
        Err(format!(
            "{setting} {problem}{}; run it as the same user, and check that it prints only the \
             {noun} and needs no input",
            quote_stderr(&stderr, &stdout)
        ))
    }

    fn spawn(&self) -> io::Result<Running> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.process_group(0).spawn().map(Running)
    }
}

/// The leader of a process group. If it is dropped before it has exited, the whole group is killed.
struct Running(Child);

impl Running {
    async fn wait(&mut self, stdout: &mut Vec<u8>, stderr: &mut Vec<u8>) -> io::Result<ExitStatus> {
        let pipes = self.0.stdout.take().zip(self.0.stderr.take());
        let (output, mut errors) = pipes.expect("both streams are piped");
        let read_output = async { output.take(MAX_OUTPUT_BYTES).read_to_end(stdout).await };
        let read_errors = async {
            (&mut errors).take(MAX_OUTPUT_BYTES).read_to_end(stderr).await?;
            tokio::io::copy(&mut errors, &mut tokio::io::sink()).await
        };
        let mut read = pin!(async { tokio::try_join!(read_output, read_errors) });
        tokio::select! {
            result = &mut read => {
                result?;
                self.0.wait().await
            }
            status = self.0.wait() => {
                timeout(DRAIN_TIMEOUT, read).await.ok().transpose()?;
                status
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Removes the trailing line break. Spaces are kept, because they can be part of a password.
fn single_line(stdout: &[u8]) -> Result<&str, &'static str> {
    let text = str::from_utf8(stdout).map_err(|_| "printed text that is not valid UTF-8")?;
    match text.trim_end_matches(['\r', '\n']) {
        text if text.contains('\n') => Err("printed more than one line"),
        text if text.contains('\0') => Err("printed a NUL character"),
        text => Ok(text),
    }
}

/// Formats the end of standard error as one line. Text that is also in standard output is redacted, because a
/// trace such as that of `set -x` repeats the secret.
fn quote_stderr(stderr: &[u8], stdout: &[u8]) -> String {
    let mut text = String::from_utf8_lossy(stderr).into_owned();
    for line in String::from_utf8_lossy(stdout).lines().map(str::trim).filter(|line| !line.is_empty()) {
        // Each replacement is at most as long as the line, so that the text cannot grow.
        text = text.replace(line, &HIDDEN[..HIDDEN.len().min(line.len())]);
    }
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match &text[text.ceil_char_boundary(text.len().saturating_sub(MAX_QUOTED_BYTES))..] {
        "" => String::new(),
        end => format!(", with this on standard error: {end:?}"),
    }
}

/// Returns the program and its arguments for a string. An environment variable or `--set` can hold only a
/// string, so a string in the form of an array counts as one.
fn words(text: &str) -> Option<Vec<String>> {
    #[derive(Deserialize)]
    struct Array {
        words: Vec<String>,
    }

    let text = text.trim();
    // In a shell command, a leading bracket is followed by a space or by a second bracket.
    let is_array = text.strip_prefix('[').is_some_and(|rest| !rest.starts_with([' ', '[']));
    match toml::from_str::<Array>(&format!("words = {text}")) {
        Ok(array) => Some(array.words),
        Err(_) if is_array || text.is_empty() => None,
        Err(_) => Some(["sh", "-c", text].map(str::to_owned).into()),
    }
}

impl<'de> Deserialize<'de> for SecretCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let words = match serde_json::Value::deserialize(deserializer)? {
            // Suggested commands contain this placeholder. A shell would expand it and run an arbitrary file.
            serde_json::Value::String(text) if text == HIDDEN => {
                return Err(D::Error::custom(format!("replace the placeholder {HIDDEN} with the command")));
            }
            serde_json::Value::String(text) => words(&text),
            // The relay passes the contents of a sink's `*_file` option in this form.
            table @ serde_json::Value::Object(_) => {
                Secret::deserialize(table).ok().and_then(|text| words(text.expose()))
            }
            other => serde_json::from_value(other).ok(),
        };
        match words.as_deref() {
            Some([program, arguments @ ..]) if !program.is_empty() => {
                Ok(Self { program: program.clone(), arguments: arguments.to_vec() })
            }
            _ => Err(D::Error::custom(
                r#"it must be a shell command, or an array of strings such as ["program", "argument"]"#,
            )),
        }
    }
}

impl Serialize for SecretCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(HIDDEN)
    }
}

impl fmt::Debug for SecretCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(text: &str) -> SecretCommand {
        serde_json::from_value(text.into()).unwrap()
    }

    #[tokio::test]
    async fn only_the_trailing_line_break_is_removed() {
        for (text, expected) in [
            (r"printf ' a&b%%2F/#ü \r\n'", " a&b%2F/#ü "),
            (r#"["printf", "%s", "$HOME; *"]"#, "$HOME; *"),
            (r#"[ "printf", 'spaced' ]"#, "spaced"),
            (r#"[ "a" = a ] && echo tested"#, "tested"),
            ("head -c 200000 /dev/zero >&2; echo verbose", "verbose"),
            // The subshell keeps both pipes open until the reader closes them.
            ("(while echo >&2; do sleep 0.1; done) & echo agent", "agent"),
        ] {
            assert_eq!(command(text).run("command", "password").await.as_deref(), Ok(expected), "{text}");
        }
    }

    #[tokio::test]
    async fn errors_give_the_cause_but_not_the_password() {
        for (text, expected) in [
            ("echo expired >&2; exit 3", r#"(exit status: 3), with this on standard error: "expired""#),
            ("set -x; echo hunter2; false", "echo ***"),
            ("echo; echo no login >&2", r#"printed no password, with this on standard error: "no login""#),
            ("echo hunter2; echo hunter2", "more than one line"),
            (r"printf 'hunter2\377'", "not valid UTF-8"),
            (r"printf 'hunter2\0'", "NUL"),
            ("yes hunter2", "64 KiB"),
            (r#"["no-such-program hunter2"]"#, r#"cannot start "no-such-program" (followed by"#),
        ] {
            let error = command(text).run("command", "password").await.unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[tokio::test]
    async fn a_timeout_kills_the_command_and_its_children() {
        let directory = tempfile::tempdir().unwrap();
        let fifo = directory.path().join("fifo");
        assert!(Command::new("mkfifo").arg(&fifo).status().await.unwrap().success());
        let text = format!("echo waiting >&2; sleep 100 >'{}' & wait", fifo.display());
        let run = tokio::spawn(command(&text).run("command", "password"));
        // Opening returns once the child has the other end open, and reading returns once the child is gone.
        let mut fifo = tokio::fs::File::open(fifo).await.unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
        tokio::time::pause();
        let error = run.await.unwrap().unwrap_err();
        tokio::time::resume();
        assert!(error.contains("timed out after 30s") && error.contains("waiting"), "{error}");
        timeout(SecretCommand::TIMEOUT, fifo.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
    }
}

//! Tests that suggested commands pass their arguments unchanged through real shells.

use std::ffi::OsString;
use std::process::Command;

use clap::Parser;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::line::{CommandLine, ENCODED_FLAG, decode_arguments};

/// Text that is special to a shell, a terminal or the argument parser.
const FRAGMENTS: [&str; 48] = [
    "",
    "a",
    "é",
    " ",
    "'",
    "\\",
    "\\'",
    "\"",
    "$x",
    "$(echo x)",
    "(echo x)",
    "`echo x`",
    ";",
    "&",
    "|",
    "<",
    "#",
    "!",
    "!!",
    "*",
    "?",
    "[a]",
    "{a,b}",
    "~",
    "=",
    "=sh",
    "%",
    "%self",
    "%41",
    "^",
    "+",
    ",",
    ":",
    "@",
    "-",
    "--",
    "--help",
    ENCODED_FLAG,
    "\n",
    "\r",
    "\t",
    "\0",
    "\x1b[2J",
    "\x7f",
    "\u{9b}",
    "\u{a0}",
    "\u{202e}",
    "\u{f600}",
];

#[derive(Parser)]
struct Parsed {
    operand: String,
    #[arg(long)]
    queue: String,
    #[arg(long = "percent-encoded")]
    _encoded: bool,
}

/// Returns all `FRAGMENTS`, and random combinations of them. Set `OUTBOX_TEST_SEED` for other combinations.
fn values() -> Vec<String> {
    let seed = std::env::var("OUTBOX_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let combined =
        (0..2000).map(|n| (0..2 + n % 5).map(|_| *FRAGMENTS.choose(&mut random).unwrap()).collect());
    FRAGMENTS.map(str::to_owned).into_iter().chain(combined).collect()
}

#[test]
fn every_shell_passes_values_unchanged() {
    let (values, directory) = (values(), tempfile::tempdir().unwrap());
    let command = |value| CommandLine::new("why").operand(value).option("queue", value).to_string();
    let commands: Vec<String> = values.iter().map(command).collect();
    let posix = r#"outbox() { printf '%s\t' "$@"; echo; }"#;
    let fish = r"function outbox; printf '%s\t' $argv; echo; end";
    // `scripts/test` adds zsh and fish.
    for shell in std::env::var("OUTBOX_TEST_SHELLS").as_deref().unwrap_or("sh bash").split(' ') {
        let stub = if shell == "fish" { fish } else { posix };
        std::fs::write(directory.path().join("script"), format!("{stub}\n{}\n", commands.join("\n")))
            .unwrap();
        let output =
            Command::new(shell).arg("script").current_dir(&directory).env("HOME", directory.path()).output();
        let output = output.unwrap_or_else(|error| panic!("cannot run {shell}: {error}; install it"));
        let printed = String::from_utf8(output.stdout).unwrap();
        assert_eq!(
            printed.lines().count(),
            values.len(),
            "{shell}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        for ((line, value), command) in printed.lines().zip(&values).zip(&commands) {
            assert_eq!(crate::terminal::escape(command), *command);
            let arguments = decode_arguments(line.split_terminator('\t').map(OsString::from));
            let parsed = Parsed::try_parse_from(arguments)
                .unwrap_or_else(|error| panic!("{shell}: {command}: {error}"));
            assert_eq!((&parsed.operand, &parsed.queue), (value, value), "{shell}: {command}");
        }
    }
}

#[test]
fn recorded_options_give_the_same_command() {
    for value in values() {
        let command = CommandLine::new("cancel").option("type", &value);
        assert_eq!(
            CommandLine::new("cancel").with_recorded(&command.recorded()).to_string(),
            command.to_string()
        );
    }
}

#[test]
fn unsafe_text_in_the_audit_log_is_quoted() {
    for (recorded, expected) in [
        (r"--type 'a\'\''b'", r"--type 'a'\\\''b'"),
        ("--type -x", "--type=-x"),
        ("--type 'a\nb'", "--percent-encoded --type a%0Ab"),
        ("--queue a '--type b", r"'--queue a '\''--type b'"),
        ("--all; echo $x", "'--all;' echo '$x'"),
    ] {
        assert_eq!(
            CommandLine::new("cancel").with_recorded(recorded).to_string(),
            format!("outbox cancel {expected}")
        );
    }
}

//! Builds and quotes a suggested command line.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::sync::{LazyLock, OnceLock};

use outbox_store::ChangeKind;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};

use super::shell;

/// The `--config` and `--set` options that are appended to every suggested command.
pub(super) static GLOBAL_OPTIONS: OnceLock<Vec<OsString>> = OnceLock::new();

/// The start of every suggested command. A framework's command, such as `manage.py outbox`, passes its own, quoted for a shell.
/// The variable starts with an underscore, because `OUTBOX_*` variables are for users' settings.
pub static PROGRAM: LazyLock<String> = LazyLock::new(|| {
    let program = std::env::var("_OUTBOX_PROGRAM").ok().filter(|program| is_copyable(program));
    program.unwrap_or_else(|| "outbox".to_owned())
});

pub(super) const ENCODED_FLAG: &str = "--percent-encoded";
const ENCODED_BYTES: &AsciiSet = &CONTROLS.add(b'%').add(b' ').add(b'`');

/// An `outbox` command to suggest to the operator. `Display` quotes the arguments and appends this process's
/// `--config` and `--set` options.
#[derive(Clone, Debug)]
pub struct CommandLine {
    subcommand: Vec<OsString>,
    operand: Option<OsString>,
    pub(super) options: Vec<OsString>,
}

impl CommandLine {
    /// Creates a command line for a subcommand, such as `failed retry`.
    pub fn new(subcommand: &str) -> Self {
        let subcommand = subcommand.split_whitespace().map(OsString::from).collect();
        Self { subcommand, operand: None, options: Vec::new() }
    }

    /// Creates the command line that applies a change.
    pub fn for_change(change: ChangeKind) -> Self {
        use ChangeKind::*;
        match change {
            Retry | Discard | Restore => Self::new(&format!("failed {}", change.name())),
            Copy => Self::new("replay --new-ids"),
            CancelRunning => Self::new("cancel").flag("running", true),
            Cancel | Replay | Move | RetryNow | Release => Self::new(change.name()),
        }
    }

    /// Sets the positional argument.
    pub fn operand(self, value: impl fmt::Display) -> Self {
        Self { operand: Some(value.to_string().into()), ..self }
    }

    /// Adds `--name` if `is_set`.
    pub fn flag(mut self, name: &str, is_set: bool) -> Self {
        self.options.extend(is_set.then(|| format!("--{name}").into()));
        self
    }

    /// Adds `--name VALUE`.
    pub fn option(self, name: &str, value: impl fmt::Display) -> Self {
        self.options(name, [value.to_string()])
    }

    /// Adds `--name VALUE` for each value.
    pub fn options(mut self, name: &str, values: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        for value in values {
            let pair = [format!("--{name}").into(), value.as_ref().to_owned()];
            if looks_like_flag(value.as_ref()) {
                self.options.push(pair.join(OsStr::new("=")));
            } else {
                self.options.extend(pair);
            }
        }
        self
    }

    /// Returns only the options, in the form that the audit log stores.
    pub fn recorded(&self) -> String {
        render(&[], &self.options)
    }

    /// Adds options from the audit log. They are parsed and quoted again, because the stored text may not be
    /// safe to paste.
    pub fn with_recorded(mut self, recorded: &str) -> Self {
        // Text with an unclosed quote stays one word, because a command without a part of it could select more events.
        let words = shlex::split(recorded).unwrap_or_else(|| vec![recorded.to_owned()]);
        let words = decode_arguments(words.into_iter().map(OsString::from));
        let mut words = words.into_iter().skip_while(|word| word == ENCODED_FLAG);
        while let Some(word) = words.next() {
            match word.to_str() {
                // The audit log of 0.1.0 has `--type -x`, where `-x` would be parsed as a flag. `Self::options`
                // rewrites the pair as `--type=-x`.
                Some(flag @ ("--queue" | "--type" | "--key" | "--error" | "--to")) => {
                    self = self.options(&flag[2..], words.next());
                }
                _ => self.options.push(word),
            }
        }
        self
    }

    /// Returns the values of each `--name VALUE` among the options.
    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let is_named =
            move |pair: &&[OsString]| pair[0].to_str().and_then(|flag| flag.strip_prefix("--")) == Some(name);
        self.options.windows(2).filter(is_named).filter_map(|pair| pair[1].to_str())
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut arguments = self.options.clone();
        arguments.extend(GLOBAL_OPTIONS.get().into_iter().flatten().cloned());
        match self.operand.clone() {
            Some(operand) if looks_like_flag(&operand) => arguments.extend(["--".into(), operand]),
            Some(operand) => arguments.insert(0, operand),
            None => {}
        }
        write!(f, "{} {}", *PROGRAM, render(&self.subcommand, &arguments))
    }
}

impl serde::Serialize for CommandLine {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn looks_like_flag(word: &OsStr) -> bool {
    word.as_bytes().starts_with(b"-")
}

/// Returns whether `text` can be displayed and copied unchanged. For example, repeated spaces are unsafe
/// because browsers collapse them. Backticks are unsafe because they delimit commands in messages.
pub(crate) fn is_copyable(text: &str) -> bool {
    !text.contains("  ") && text.chars().all(|c| c != '`' && (matches!(c, ' '..='~') || c.is_alphanumeric()))
}

fn render(subcommand: &[OsString], arguments: &[OsString]) -> String {
    let is_encoded = !subcommand.iter().chain(arguments).all(|word| word.to_str().is_some_and(is_copyable));
    let quote = |word: &OsString| match is_encoded {
        true => shell::quote(&percent_encode(word.as_bytes(), ENCODED_BYTES).to_string()),
        false => shell::quote(&word.to_string_lossy()),
    };
    let flag = is_encoded.then(|| ENCODED_FLAG.to_owned());
    subcommand.iter().map(quote).chain(flag).chain(arguments.iter().map(quote)).collect::<Vec<_>>().join(" ")
}

/// Decodes the arguments of a command line if `--percent-encoded` is among its flags.
pub fn decode_arguments(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let arguments: Vec<OsString> = arguments.collect();
    if !arguments.iter().take_while(|word| *word != "--").any(|word| word == ENCODED_FLAG) {
        return arguments;
    }
    arguments.iter().map(|word| OsString::from_vec(percent_decode(word.as_bytes()).collect())).collect()
}

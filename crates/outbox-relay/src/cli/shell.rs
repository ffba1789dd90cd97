//! `outbox completions`, `man` and `commands`: generate shell completions, the manual page and the list of commands.

use std::io::{self, Write};

use clap::CommandFactory;
use clap_complete::Shell;

use super::args::Cli;
use super::help;
use super::shared::failure::Failure;
use super::shared::out;

/// Runs `outbox commands`.
pub(super) fn list_commands() -> Result<(), Failure> {
    out::line(help::all_commands(&Cli::command()).trim_end())
}

/// Runs `outbox completions`.
pub(super) fn completions(shell: Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "outbox", &mut script);
    io::stdout().lock().write_all(&script).map_err(Failure::from_write)
}

/// Prints a single manual page that covers every command.
pub(super) fn man() -> Result<(), Failure> {
    let mut page = Vec::new();
    let mut command = help::customize(Cli::command()).disable_help_subcommand(true);
    command.build();
    let rendered = clap_mangen::Man::new(command.clone()).render(&mut page);
    rendered.and_then(|()| commands(&command, &mut page)).map_err(anyhow::Error::from)?;
    io::stdout().lock().write_all(&page).map_err(Failure::from_write)
}

/// Appends the `--help` text of every subcommand.
fn commands(command: &clap::Command, page: &mut Vec<u8>) -> io::Result<()> {
    writeln!(page, ".SH \"COMMAND REFERENCE\"")?;
    each(command, page)
}

fn each(command: &clap::Command, page: &mut Vec<u8>) -> io::Result<()> {
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        let name = inner.get_bin_name().unwrap_or_else(|| inner.get_name());
        writeln!(page, ".SS \"{name}\"\n.nf")?;
        let help = inner.clone().render_long_help().to_string();
        for line in help.lines() {
            let line = line.replace('\\', "\\\\").replace('-', "\\-");
            // `\&` stops roff from treating a leading dot or quote as a formatting command.
            writeln!(page, "\\&{line}")?;
        }
        writeln!(page, ".fi")?;
        each(inner, page)?;
    }
    Ok(())
}

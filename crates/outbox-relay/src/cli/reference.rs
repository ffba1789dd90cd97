//! Generates `docs/reference/cli.md` from the clap definitions and the template `reference.md`.
//!
//! The test fails if the page is stale. Run it with `UPDATE_EXPECT=1` to rewrite the page.

use clap::builder::PossibleValue;
use clap::{Arg, Command, CommandFactory};
use expect_test::expect_file;

use super::args::Cli;

#[test]
fn the_cli_reference_is_up_to_date() {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    // Read the shared options from `retry-now`, because that command has all of them and no others.
    // The values of `--status` differ between commands, so it is not shared.
    let retry_now = root.find_subcommand("retry-now").expect("`retry-now` is a subcommand");
    let (filters, changes): (Vec<&Arg>, Vec<&Arg>) = local_arguments(retry_now)
        .filter(|arg| !["format", "status"].contains(&arg.get_id().as_str()))
        .partition(|arg| arg.get_help_heading().is_some() && arg.get_id() != "all");
    let globals: Vec<&Arg> = root.get_arguments().filter(|arg| arg.is_global_set()).collect();
    let shared = [("[filters](#filters)", &filters[..]), ("[change options](#change-options)", &changes[..])];
    let page = include_str!("reference.md")
        .replace("{globals}", &table(&globals))
        .replace("{filters}", &table(&filters))
        .replace("{changes}", &table(&changes))
        .replace("{commands}", &command_sections(&root, "outbox", &shared).join("\n\n"));
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/cli.md")].assert_eq(&page);
}

fn local_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !arg.is_global_set() && !arg.is_hide_set() && arg.get_id() != "help")
}

/// Returns the Markdown blocks for every runnable command below `parent`. `shared` lists the groups of shared
/// options, each with the link to print in place of the group.
fn command_sections(parent: &Command, prefix: &str, shared: &[(&str, &[&Arg])]) -> Vec<String> {
    let mut blocks = Vec::new();
    for command in
        parent.get_subcommands().filter(|command| command.get_name() != "help" && !command.is_hide_set())
    {
        let name = format!("{prefix} {}", command.get_name());
        if !command.is_subcommand_required_set() {
            blocks.push(format!("### `{name}`"));
            blocks.extend(describe(command, shared));
        }
        blocks.extend(command_sections(command, &name, shared));
    }
    blocks
}

fn describe(command: &Command, shared: &[(&str, &[&Arg])]) -> Vec<String> {
    let mut arguments: Vec<&Arg> = local_arguments(command).collect();
    let mut links = Vec::new();
    // `contains` finds the same option in another command, because clap compares arguments by id.
    for (link, group) in shared {
        if group.iter().all(|arg| arguments.contains(arg)) {
            arguments.retain(|arg| !group.contains(arg));
            links.push(*link);
        }
    }
    if let Some(index) = arguments.iter().position(|arg| arg.get_id() == "format") {
        arguments.remove(index);
        links.push("[`--format`](#json-output)");
    }
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let (notes, examples) =
        help.split_once("Examples:\n").or_else(|| help.split_once("Example:\n")).unwrap_or((&help, ""));
    let about = command.get_about().expect("every command has a description");
    let mut blocks = vec![format!("{about}.\n{notes}").trim_end().to_owned()];
    if !links.is_empty() {
        blocks.push(format!("Shared options: {}.", links.join(", ")));
    }
    if !arguments.is_empty() {
        blocks.push(table(&arguments));
    }
    if !examples.is_empty() {
        blocks
            .push(format!("```sh\n{}\n```", examples.lines().map(str::trim).collect::<Vec<_>>().join("\n")));
    }
    blocks
}

fn table(arguments: &[&Arg]) -> String {
    let rows: Vec<String> = arguments.iter().copied().map(row).collect();
    format!("| Argument | Description |\n|---|---|\n{}", rows.join("\n"))
}

fn row(arg: &Arg) -> String {
    let name = arg.get_short().map_or_else(|| format!("`{arg}`"), |short| format!("`-{short}`, `{arg}`"));
    let mut sentences = vec![arg.get_help().expect("every argument has a description").to_string()];
    if arg.is_required_set() {
        sentences.push("Required".to_owned());
    }
    if arg.get_action().takes_values() {
        let possible = arg.get_possible_values();
        let mut values: Vec<&str> = possible.iter().map(PossibleValue::get_name).collect();
        // The page must not depend on the features of the build that writes it.
        if arg.get_id() == "sink" && !values.is_empty() {
            values = super::setup::init::all_sink_types();
        }
        if !values.is_empty() {
            sentences.push(format!("Values: `{}`", values.join("`, `")));
        }
        sentences
            .extend(arg.get_default_values().iter().map(|value| format!("Default: `{}`", value.display())));
    }
    sentences.extend(arg.get_env().map(|variable| format!("Environment variable: `{}`", variable.display())));
    format!("| {} | {}. |", name.replace('|', "\\|"), sentences.join(". ").replace('|', "\\|"))
}

//! Generates `docs/reference/cli.md` from the clap definitions and the template `reference.md`.
//!
//! The test fails if the page is stale. Run it with `UPDATE_EXPECT=1` to rewrite the page.

use clap::{Command, CommandFactory};
use expect_test::expect_file;

use super::args::Cli;

#[test]
fn the_cli_reference_is_up_to_date() {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let commands = command_items(&root, "outbox").join("\n");
    let page = include_str!("reference.md").replace("{commands}", &commands);
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/cli.md")].assert_eq(&page);
}

/// Returns a Markdown list item for every runnable command below `parent`.
fn command_items(parent: &Command, prefix: &str) -> Vec<String> {
    let mut items = Vec::new();
    for command in
        parent.get_subcommands().filter(|command| command.get_name() != "help" && !command.is_hide_set())
    {
        let name = format!("{prefix} {}", command.get_name());
        if !command.is_subcommand_required_set() {
            let about = command.get_about().expect("every command has a description");
            items.push(format!("- `{name}`: {about}."));
        }
        items.extend(command_items(command, &name));
    }
    items
}

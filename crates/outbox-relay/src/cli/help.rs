//! Groups the commands in `outbox --help`, and lists all of them for `outbox commands`.

use std::fmt::Write;

use clap::Command;
use clap::builder::styling::Style;

use super::repair::change_args::SELECTOR_GROUP;
use super::shared::out::fit_to_terminal;

/// The commands that `outbox --help` lists. The others are rare.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Set up", &["dev", "init", "migrate", "check", "adopt"]),
    ("Run", &["run", "work", "enqueue", "console"]),
    (
        "Inspect",
        &[
            "status",
            "why",
            "backlog",
            "list",
            "show",
            "failed",
            "jobs",
            "workers",
            "relays",
            "schedules",
            "endpoints",
        ],
    ),
    ("Repair", &["retry", "cancel", "replay", "move", "pause", "resume", "limit", "actions"]),
];

/// Replaces clap's single list of commands with the groups, and shortens the usage lines that would name every filter.
pub(super) fn customize(root: Command) -> Command {
    let (heading, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let groups = GROUPS.map(|(title, names)| section(&root, title, names, [heading, literal])).concat();
    let hint = fit_to_terminal(
        0,
        "To list the rarer commands too, run `outbox commands`. For details, run `outbox COMMAND --help`.",
    );
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{hint}\n\n\
         {heading}Options:{heading:#}\n{{options}}{{after-help}}"
    );
    root.help_template(template).mut_subcommands(|command| shorten_usage(command, "outbox"))
}

/// Returns the groups, followed by the rare commands.
pub(super) fn all_commands(root: &Command) -> String {
    let is_grouped = |name: &&str| GROUPS.iter().any(|(_, names)| names.contains(name));
    let names = root.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name);
    let rare: Vec<&str> = names.filter(|name| !is_grouped(name)).collect();
    let groups = GROUPS.iter().copied().chain([("Other", &rare[..])]);
    groups.map(|(title, names)| section(root, title, names, [Style::new(); 2])).collect()
}

fn section(root: &Command, title: &str, names: &[&str], [heading, literal]: [Style; 2]) -> String {
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut text = format!("{heading}{title}:{heading:#}\n");
    for name in names {
        let about =
            root.find_subcommand(name).and_then(Command::get_about).expect("a command with a description");
        let about = fit_to_terminal(width + 4, &about.to_string());
        let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {about}");
    }
    text + "\n"
}

fn shorten_usage(command: Command, parent: &str) -> Command {
    let name = format!("{parent} {}", command.get_name());
    if command.get_groups().all(|group| group.get_id() != SELECTOR_GROUP) {
        return command.mut_subcommands(|inner| shorten_usage(inner, &name));
    }
    let target = if command.get_arguments().any(|arg| arg.get_id() == "to") { " --to <NAME>" } else { "" };
    command.override_usage(format!("{name} [OPTIONS]{target} <ID...|FILTERS|--all>"))
}

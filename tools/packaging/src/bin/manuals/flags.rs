//! The page of all commands and flags, from their definitions for clap.

use clap::builder::StyledStr;
use clap::{Arg, ArgAction, Command};

use crate::markdown::{code, head, paragraph, sentence, table};

/// The programs must have been built, so that subcommands know their full names.
pub(crate) fn page(programs: &[Command]) -> String {
    let mut page = head("Commands and flags", "the programs' flag definitions");
    page.push_str(
        "A flag takes precedence over its environment variable.\n\
         A flag that is listed under a program applies to all its commands.\n\
         `--help` after a command prints the same text.\n\
         Cargo builds `stator-operator` under the name `operator`.\n\n",
    );
    for name in programs.iter().map(Command::get_name) {
        page.push_str(&format!("- [{name}](#{name})\n"));
    }
    page.extend(programs.iter().map(|program| section(program, None)));
    page
}

/// The section of a command, followed by those of its subcommands.
fn section(command: &Command, parent: Option<&Command>) -> String {
    let level = if parent.is_some() { "###" } else { "##" };
    let name = command.get_bin_name().unwrap_or_else(|| command.get_name());
    let about = paragraph(&help(command.get_long_about().or_else(|| command.get_about())));
    let mut text = format!("\n{level} {name}\n\n{about}\n");
    let is_inherited = |flag: &Arg| {
        let mut inherited = parent.into_iter().flat_map(Command::get_arguments);
        flag.is_global_set() && inherited.any(|other| other.get_id() == flag.get_id())
    };
    let flags = command.get_arguments().filter(|flag| is_listed(flag) && !is_inherited(flag));
    let rows = flags.map(|flag| row(flag, command));
    text.push_str(&table(["flag", "variable", "default", "description"], rows));
    let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    text.extend(shown.map(|subcommand| section(subcommand, Some(command))));
    text
}

fn is_listed(flag: &Arg) -> bool {
    !flag.is_hide_set() && !matches!(flag.get_action(), ArgAction::Help | ArgAction::Version)
}

fn row(flag: &Arg, command: &Command) -> [String; 4] {
    let short = flag.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let variable = flag.get_env().unwrap_or_default().to_string_lossy();
    let mut description = description(flag);
    if command.has_subcommands() && !flag.is_global_set() {
        description.push_str(" This flag must precede the command.");
    }
    [format!("{short}`{flag}`"), code(&variable), default(flag), description]
}

fn default(flag: &Arg) -> String {
    if flag.is_required_set() {
        return "required".to_owned();
    }
    if !flag.get_action().takes_values() {
        return String::new();
    }
    let values = flag.get_default_values().iter().map(|value| value.to_string_lossy());
    code(&values.collect::<Vec<_>>().join(","))
}

/// The help of a flag, and the values that it accepts.
fn description(flag: &Arg) -> String {
    let text = help(flag.get_long_help().or_else(|| flag.get_help()));
    let values = flag.get_possible_values();
    let values = values.iter().filter(|value| !value.is_hide_set()).map(|value| {
        let name = code(value.get_name());
        match value.get_help() {
            Some(help) => format!("{name} ({})", help.to_string().trim_end_matches('.')),
            None => name,
        }
    });
    let values = values.collect::<Vec<_>>().join(", ");
    if values.is_empty() { text } else { format!("{text} Values: {values}.") }
}

fn help(text: Option<&StyledStr>) -> String {
    sentence(&text.map(StyledStr::to_string).unwrap_or_default())
}

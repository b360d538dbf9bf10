//! The list of commands in `stator --help`, by task.

use clap::Command;

/// The everyday commands come first. A command that no group names is listed in the last.
const GROUPS: [(&str, &str); 7] = [
    ("Tables", "tables create-table update-table delete-table console"),
    ("Items", "get put update delete query scan search sql"),
    ("Moving data", "import export migrate trigger gateway"),
    ("Monitoring", "status top advise usage logs report plan"),
    ("Backups", "history undo backup backups restore delete-backup recover backup-store"),
    ("Regions and security", "peer replica access keys audit"),
    ("Cluster maintenance", "drain"),
];

const TEMPLATE: &str =
    "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}Options:\n{options}{after-help}";

/// Returns the program with a help that groups its commands.
pub(super) fn grouped(program: Command) -> Command {
    let is_grouped = |it: &&Command| {
        GROUPS.iter().any(|(_, names)| names.split(' ').any(|name| name == it.get_name()))
    };
    let width = program.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut sections = Vec::new();
    for (number, (heading, names)) in (1..).zip(GROUPS) {
        let named = names.split(' ').filter_map(|name| program.find_subcommand(name));
        let others =
            program.get_subcommands().filter(|it| number == GROUPS.len() && !is_grouped(it));
        let line = |it: &Command| {
            format!("\n  {:width$}  {}", it.get_name(), it.get_about().unwrap_or_default())
        };
        sections.push(format!("{heading}:{}", String::from_iter(named.chain(others).map(line))));
    }
    program.before_help(sections.join("\n\n")).help_template(TEMPLATE)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::config::Cli;

    #[test]
    fn each_command_is_listed_once_and_the_everyday_ones_first() {
        let (program, help) = (Cli::command(), grouped(Cli::command()).render_help().to_string());
        let line = |name: &str| format!("\n  {name} ");
        for command in program.get_subcommands() {
            assert_eq!(
                help.matches(&line(command.get_name())).count(),
                1,
                "{}",
                command.get_name()
            );
        }
        for name in GROUPS.iter().flat_map(|(_, names)| names.split(' ')) {
            assert!(program.find_subcommand(name).is_some(), "{name}");
        }
        assert!(help.find(&line("import")) < help.find(&line("trust-clock")));
        assert!(help.contains("--endpoint") && help.contains("Exit codes"));
    }
}

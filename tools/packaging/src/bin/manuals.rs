//! Writes what is generated from the definitions of flags, custom resources and chart values: manual pages and shell completions,
//! or the reference pages of the manual.
//!
//! It is a program of its own, so that neither the shipped programs nor xtask link the generators. `cargo xtask package` runs it.

#[path = "manuals/chart_values.rs"]
mod chart_values;
#[path = "manuals/crds.rs"]
mod crds;
#[path = "manuals/flags.rs"]
mod flags;
#[path = "manuals/markdown.rs"]
mod markdown;
#[path = "manuals/schema.rs"]
mod schema;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Command, CommandFactory as _, Parser};
use clap_complete::Shell;
use clap_mangen::Man;

/// Writes manual pages and shell completions, or the generated reference pages.
#[derive(Parser)]
struct Arguments {
    /// A folder that will be installed as /usr/share or /usr/local/share.
    #[arg(required_unless_present = "reference")]
    share: Option<PathBuf>,
    /// Write flags.md, crds.md and chart-values.md into this folder. Run it from the root of the repository.
    #[arg(long, value_name = "FOLDER")]
    reference: Option<PathBuf>,
}

fn main() -> Result<()> {
    let Arguments { share, reference } = Arguments::parse();
    if let Some(share) = share {
        for program in programs() {
            write_completions(&program, &share)?;
            write_pages(&built(program), &share.join("man/man1"))?;
        }
    }
    reference.map_or(Ok(()), |folder| write_reference(&folder))
}

fn programs() -> [Command; 4] {
    [
        stator_storage_node::config::Cli::command(),
        stator_dax_proxy::config::Cli::command(),
        stator_operator::config::Cli::command(),
        stator::config::Cli::command(),
    ]
}

/// Gives each subcommand its full name and the global flags.
fn built(program: Command) -> Command {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    program
}

fn write_reference(folder: &Path) -> Result<()> {
    let resources = crds::resources()?;
    let values = chart_values::page(Path::new("charts/stator"), &resources)?;
    write(&folder.join("flags.md"), flags::page(&programs().map(built)).as_bytes())?;
    write(&folder.join("crds.md"), crds::page(&resources).as_bytes())?;
    write(&folder.join("chart-values.md"), values.as_bytes())
}

/// Writes a page for the command, and one for each command below it.
fn write_pages(command: &Command, folder: &Path) -> Result<()> {
    let page = Man::new(command.clone())
        // No date, so that two builds agree. An empty one would shift the other fields.
        .date(" ")
        .source(concat!("Stator ", env!("CARGO_PKG_VERSION")))
        .manual("Stator Manual");
    let mut text = Vec::new();
    page.render(&mut text)?;
    write(&folder.join(page.get_filename()), &text)?;
    let mut shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    shown.try_for_each(|command| write_pages(command, folder))
}

fn write_completions(program: &Command, share: &Path) -> Result<()> {
    let name = program.get_name();
    for (shell, path) in [
        (Shell::Bash, format!("bash-completion/completions/{name}")),
        (Shell::Zsh, format!("zsh/site-functions/_{name}")),
        (Shell::Fish, format!("fish/vendor_completions.d/{name}.fish")),
    ] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut program.clone(), name, &mut script);
        // For bash, clap_complete 4.6 spells a hyphen in the program's name in two ways, so that no subcommand is completed.
        let (wrong, right) = (name.replace('-', "__subcmd__"), name.replace('-', "__"));
        write(&share.join(path), String::from_utf8(script)?.replace(&wrong, &right).as_bytes())?;
    }
    Ok(())
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, content))
        .with_context(|| format!("cannot write {}", path.display()))
}

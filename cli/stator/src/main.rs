//! The program: reads the flags and runs one command.

use std::process::ExitCode;

use stator::config::Cli;

fn main() -> ExitCode {
    stator_kit::descriptors::raise_limit();
    let (cli, invocation) = Cli::of_process();
    stator::run::run(cli, invocation)
}

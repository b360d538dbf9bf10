//! The exit codes other than 0 for success and 1 for an error.

use std::process::ExitCode;

use stator_kit::shutdown::ShutdownSignal;

/// The flags contradict each other.
pub(crate) const WRONG_FLAGS: u8 = 2;
/// The command has worked, and its answer is no.
pub(crate) const NO: u8 = 3;

/// Returns the code of a command that a signal has stopped, as a shell reports it.
///
/// It is not 0: a script must not go on, for example to start the application after a migration.
pub(crate) fn of_signal(signal: ShutdownSignal) -> ExitCode {
    ExitCode::from(match signal {
        ShutdownSignal::Interrupt => 128 + 2,
        ShutdownSignal::Terminate => 128 + 15,
    })
}

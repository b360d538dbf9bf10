//! A storage node and then the cache's primary die while clients write.
//! `examples/demo_parts/failure.py` has the clients and tells the story; this side owns the processes.
//!
//! The script's standard input is a socket. It sends the lines `kill NAME` and `start NAME`, and gets a byte when that is done.

use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::addresses::Addresses;
use super::check_wanted;
use super::programs::Programs;
use crate::pair::local_command;
use crate::process::{OwnedChild, workspace_root};

/// How soon Ctrl-C, or the end of a program, is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Every wait of the script has a deadline, so this ends.
pub(super) fn show(
    python: &Path,
    addresses: &Addresses,
    programs: &mut Programs<'_>,
    stop: &AtomicBool,
) -> Result<()> {
    let (ours, theirs) = UnixStream::pair().context("no socket for the clients")?;
    ours.set_read_timeout(Some(POLL_INTERVAL))?;
    let mut script = OwnedChild::start(
        "the clients",
        local_command(python, &addresses.first.api)
            .arg("-u")
            .arg(workspace_root().join("examples/demo_parts/failure.py"))
            .arg(format!("http://{}", addresses.first.admin))
            .args(addresses.nodes().map(|node| format!("{}=http://{}", node.name, node.api)))
            .args(
                addresses
                    .caches()
                    .map(|it| format!("--cache={}=http://{},http://{}", it.name, it.api, it.ops)),
            )
            .stdin(OwnedFd::from(theirs)),
    )?;
    let mut orders = BufReader::new(&ours);
    let mut order = String::new();
    loop {
        check_wanted(stop)?;
        programs.check_running()?;
        if let Some(status) = script.ended()? {
            ensure!(status.success(), "the clients ended with {status}");
            return Ok(());
        }
        match orders.read_line(&mut order) {
            // The script is about to end.
            Ok(0) => std::thread::sleep(POLL_INTERVAL),
            Ok(_) => {
                carry_out(std::mem::take(&mut order).trim_end(), programs)?;
                (&ours).write_all(b"\n").context("cannot answer the clients")?;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error).context("cannot hear the clients"),
        }
    }
}

fn carry_out(order: &str, programs: &mut Programs<'_>) -> Result<()> {
    match order.split_once(' ') {
        Some(("kill", name)) => programs.kill_node(name),
        Some(("start", name)) => programs.start_node(name),
        _ => bail!("the clients ask for {order:?}"),
    }
}

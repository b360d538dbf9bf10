//! Measures the engine and replication alone, without the layers above them. `cargo xtask bench layers` starts it.

#![expect(clippy::print_stdout, reason = "a command-line tool")]

mod engine;
mod replication;

use std::time::Duration;

use anyhow::{Context as _, Result};
use stator_kit::allocator::{Counted, allocations};
use tokio::time::Instant;

#[global_allocator]
static ALLOCATOR: Counted<stator_allocator::Mimalloc> = Counted(stator_allocator::Mimalloc);

const VALUE_BYTES: usize = 1024;

fn main() -> Result<()> {
    let seconds = std::env::args().nth(1).context("usage: layers SECONDS")?;
    let duration = Duration::try_from_secs_f64(seconds.parse()?)?;
    println!("| layer | per second | processor us | allocations |\n|---|---|---|---|");
    engine::run(duration)?;
    tokio::runtime::Runtime::new()?.block_on(replication::run(duration))
}

/// What the process has used up to one moment.
struct Usage {
    at: Instant,
    processor: Duration,
    allocations: u64,
}

impl Usage {
    fn now() -> Result<Self> {
        // `utime` and `stime` are the 12th and 13th field after the name, in hundredths of a second.
        let stat = std::fs::read_to_string("/proc/self/stat")?;
        let fields = stat.rsplit_once(')').context("no name")?.1.split_ascii_whitespace();
        let ticks = fields.skip(11).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
        Ok(Self {
            at: Instant::now(),
            processor: Duration::from_millis(10 * ticks),
            allocations: allocations(),
        })
    }

    /// Prints a row for the `count` operations since this moment.
    fn report(&self, name: &str, count: u64) -> Result<()> {
        let (now, count) = (Self::now()?, count as f64);
        println!(
            "| {name} | {:.0} | {:.1} | {:.1} |",
            count / (now.at - self.at).as_secs_f64(),
            (now.processor - self.processor).as_secs_f64() * 1e6 / count,
            (now.allocations - self.allocations) as f64 / count,
        );
        Ok(())
    }
}

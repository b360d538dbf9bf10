//! The flags for the memory and threads of the storage engine, and their defaults for a machine.

use clap::{Args, value_parser};
use stator_engine::{Budget, EngineOptions};
use stator_kit::descriptors::Share;

const MIB: u64 = 1 << 20;
/// Enough for half a terabyte of table files. Beyond that, a read may have to open its file.
const OPEN_FILES_MAX: usize = 8_192;

/// The settings of the storage engine. What is not set follows the limits of the cgroup.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct EngineArgs {
    /// Bytes of the block cache, which also holds filters and indexes, at least 8 MiB. Default: a quarter of what the cgroup's memory limit has beyond
    /// 256 MiB, or 64 MiB without a limit.
    #[arg(long, env = "STATOR_ENGINE_CACHE_BYTES", value_parser = value_parser!(u64).range(8 * MIB..=1 << 40))]
    pub engine_cache_bytes: Option<u64>,
    /// Bytes of each of the three memtables, 4 to 128 MiB. Default: 32 MiB for a memory limit of 512 MiB to 2 GiB or without one, and up to 128 MiB at
    /// 8 GiB.
    #[arg(long, env = "STATOR_ENGINE_MEMTABLE_BYTES", value_parser = value_parser!(u64).range(4 * MIB..=128 * MIB))]
    pub engine_memtable_bytes: Option<u64>,
    /// Threads for compactions, 1 to 3. With two, items have their own; with three, change logs do too. Default: half of the processors.
    #[arg(long, env = "STATOR_COMPACTION_THREADS", value_parser = value_parser!(u32).range(1..=3))]
    pub compaction_threads: Option<u32>,
    /// The processor time that the node can count on, in thousandths of a processor, such as the CPU request of its pod. The pace and the threads
    /// of background work follow it. Default, and with 0: all processors that the node may use.
    #[arg(long, env = "STATOR_CPU_REQUEST_MILLIS")]
    pub cpu_request_millis: Option<u32>,
    /// Bytes for the codes of vector indexes. Searches read the vectors that do not fit from disk. Default: an eighth of what the cgroup's memory limit has
    /// beyond 256 MiB, or 256 MiB without a limit.
    #[arg(long, env = "STATOR_VECTOR_CACHE_BYTES")]
    pub vector_cache_bytes: Option<usize>,
}

impl EngineArgs {
    /// Returns the memory for the codes of vector indexes. Only searches use it.
    #[must_use]
    pub fn vector_cache_bytes(self) -> usize {
        const BASE: usize = 256 << 20;
        let limit_bytes = stator_kit::memory::cgroup_limit_bytes();
        self.vector_cache_bytes
            .unwrap_or_else(|| limit_bytes.map_or(BASE, |limit| limit.saturating_sub(BASE) / 8))
    }

    /// Returns the options of an engine in this process.
    #[must_use]
    pub fn options(self) -> EngineOptions {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let limit_bytes = stator_kit::memory::cgroup_limit_bytes().map(|bytes| bytes as u64);
        self.options_within(limit_bytes, u32::try_from(processors).unwrap_or(u32::MAX))
    }

    fn options_within(self, limit_bytes: Option<u64>, processors: u32) -> EngineOptions {
        let requested = self.cpu_request_millis.filter(|millis| *millis > 0);
        let processors =
            requested.map_or(processors, |millis| millis.div_ceil(1_000).min(processors));
        // Without a limit, other programs may need the machine's memory. The page cache uses what they leave.
        let limit_bytes = limit_bytes.unwrap_or(512 * MIB);
        let cache_bytes = (limit_bytes.saturating_sub(256 * MIB) / 4).max(16 * MIB);
        let memtable_bytes = (limit_bytes / 64).clamp(32 * MIB, 128 * MIB).min(limit_bytes / 16);
        EngineOptions {
            cache_size_bytes: self.engine_cache_bytes.unwrap_or(cache_bytes),
            memtable_size_bytes_max: self.engine_memtable_bytes.unwrap_or(memtable_bytes),
            compaction_threads: self
                .compaction_threads
                .unwrap_or_else(|| (processors / 2).clamp(1, 3)),
            open_files_max: Share::Engine.cap(OPEN_FILES_MAX),
            seed: 0,
            budget: Budget::of(processors),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_follows_the_cgroup_unless_a_flag_is_set() {
        let sized = |args: EngineArgs, limit_mib: Option<u64>, processors| {
            let options = args.options_within(limit_mib.map(|mib| mib * MIB), processors);
            (
                options.cache_size_bytes / MIB,
                options.memtable_size_bytes_max / MIB,
                options.compaction_threads,
            )
        };
        let unset = EngineArgs::default();
        assert_eq!(sized(unset, None, 1), (64, 32, 1));
        assert_eq!(sized(unset, Some(256), 2), (16, 16, 1));
        assert_eq!(sized(unset, Some(1_024), 4), (192, 32, 2));
        assert_eq!(sized(unset, Some(16_384), 32), (4_032, 128, 3));
        let set = EngineArgs {
            engine_cache_bytes: Some(9 * MIB),
            engine_memtable_bytes: Some(5 * MIB),
            compaction_threads: Some(2),
            ..unset
        };
        assert_eq!(sized(set, Some(16_384), 32), (9, 5, 2));
        let threads = |millis, processors| {
            sized(EngineArgs { cpu_request_millis: Some(millis), ..unset }, None, processors).2
        };
        assert_eq!(
            [threads(250, 32), threads(3_500, 32), threads(0, 32), threads(8_000, 2)],
            [1, 2, 3, 1]
        );
    }
}

//! `cargo xtask bench`: builds the programs, and runs one of the benchmarks of docs/internals/benchmarks.md.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use crate::process::{
    cache_directory, cached, cargo, fingerprint, on_path, program_path, require,
    run as run_command, target_directory, workspace_root,
};
use crate::setup::{Needed, packages};
use crate::{conda, dax_clients, dependency_cache, python, sdks};

const PAGE: &str = "docs/internals/benchmarks.md";
const POSTGRESQL: &str = "postgresql=18.6";

/// Flags of `cargo xtask bench`.
#[derive(Args)]
pub(crate) struct Options {
    /// Seconds for each row in each round. Default: 5, and 600 for each side of `steady`.
    /// For `overload` and `isolation`, the length of the load: 20. For `load`, that of each rate: 10.
    #[arg(long, default_value = "5", default_value_ifs([("subject", "steady", "600"), ("subject", "overload", "20"), ("subject", "isolation", "20"), ("subject", "load", "10")]))]
    seconds: String,
    /// Number of rounds.
    #[arg(long, default_value = "3")]
    rounds: String,
    /// Measure this subject instead, and print the report.
    #[arg(value_enum)]
    subject: Option<Subject>,
    /// Measure only the rows whose name contains this text, and print them. Repeatable.
    #[arg(long)]
    only: Vec<String>,
    /// Number of items in the large table. For `undo` the default is a million.
    #[arg(long, default_value = "10000000", default_value_if("subject", "undo", "1000000"))]
    items: String,
    /// For `postgres`, `redis` and `load`, also draw the figures into this SVG file.
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Measure the programs as they are shipped, with optimisation of the whole program. Their build takes far longer.
    /// Without a subject, this also rewrites the head of docs/internals/benchmarks.md.
    #[arg(long)]
    release: bool,
    /// For `etcd`, add rows for the storage node of another build, whose programs are in this folder.
    #[arg(long, value_name = "FOLDER")]
    baseline: Option<PathBuf>,
    /// Build the measured programs, and measure nothing.
    #[arg(long)]
    build_only: bool,
}

impl Options {
    fn profile(&self) -> &'static str {
        if self.release { "dist" } else { "measure" }
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum Subject {
    /// The latency that the SDKs and DAX clients for Python, JavaScript and Java see.
    Sdks,
    /// The cache beside Redis: the processor time of each kind of hit, and the memory of an item.
    Redis,
    /// A coherent cache: how soon other writers show, its hits beside them, and its cost for the database.
    Coherent,
    /// Backup, restore, export and import of `--items` items, and clients during a backup.
    Backup,
    /// `stator history` and `stator undo` beside a restore of `--items` items, and an application's p99 meanwhile.
    Undo,
    /// Polls behind deleted items, and reads from a slow disk. It needs Linux and a C compiler.
    Reads,
    /// Each application workload at twice its capacity: goodput, recovery, and the reads of another table.
    Overload,
    /// Another table's writes beside bulk loaders, stream readers and busy global indexes.
    Isolation,
    /// Latency and goodput of the workload `sessions` against the offered load, up to twice the capacity.
    Load,
    /// Many clients on one item, and transactions on four accounts.
    Contention,
    /// Three nodes beside etcd, with the processor time for each request. Counting their system calls needs `perf`.
    Etcd,
    /// Three nodes beside PostgreSQL with two standbys: writes, reads, YCSB and the application workloads. It needs micromamba.
    Postgres,
    /// Percentiles beside etcd at a fixed rate of new items, and with backups and splits.
    Steady,
    /// One node with `--items` imported items under a memory limit: memory, disk space, a restart, a backup, and the cost of requests.
    /// It needs root.
    Large,
    /// The processor time of a request on three and on nine nodes.
    Nodes,
    /// The time that three nodes need to spread `--items` / 5 items of 1 KB over six.
    Growth,
    /// The disk space and processor time of both table classes.
    Classes,
    /// A search in 100,000 embeddings beside pgvector: recall and latency. It downloads a model from Hugging Face.
    Vectors,
    /// The engine and replication, each alone.
    Layers,
}

/// Fails if the subject does not take one of the flags, or lacks a tool.
fn validate(options: &Options) -> Result<()> {
    let has_rows = matches!(
        options.subject,
        None | Some(
            Subject::Etcd
                | Subject::Postgres
                | Subject::Redis
                | Subject::Overload
                | Subject::Isolation
                | Subject::Contention
        )
    );
    ensure!(has_rows || options.only.is_empty(), "this subject does not take --only");
    let has_chart =
        matches!(options.subject, Some(Subject::Postgres | Subject::Redis | Subject::Load));
    ensure!(has_chart || options.chart.is_none(), "this subject does not take --chart");
    let is_etcd = matches!(options.subject, Some(Subject::Etcd));
    ensure!(is_etcd || options.baseline.is_none(), "this subject does not take --baseline");
    let is_postgres = matches!(options.subject, Some(Subject::Postgres));
    if is_postgres && !options.build_only { require(&["micromamba"]) } else { Ok(()) }
}

pub(crate) fn run(options: &Options) -> Result<()> {
    validate(options)?;
    build(options)?;
    if options.build_only {
        return Ok(());
    }
    if let Err(error) = packages(&[Needed {
        what: "redis-server",
        package: "redis-server",
        found: || on_path("redis-server"),
    }]) {
        println!("skipping the rows of Redis: {error}");
    }
    let program = program_path(options.profile(), "bench");
    let bin = program.parent().unwrap_or(&program);
    let mut bench = Command::new(&program);
    bench.arg("--bin-dir").arg(bin).args([
        "--seconds",
        &options.seconds,
        "--rounds",
        &options.rounds,
    ]);
    bench.args(options.only.iter().flat_map(|only| ["--only", only]));
    if let Some(chart) = &options.chart {
        bench.arg("--chart").arg(chart);
    }
    if let Some(baseline) = &options.baseline {
        bench.arg("--baseline-dir").arg(baseline);
    }
    match (options.only.first(), options.subject) {
        (_, Some(Subject::Etcd)) => bench.arg("--etcd").arg(etcd()?),
        (_, Some(Subject::Steady)) => bench.args(["--steady", "--etcd"]).arg(etcd()?),
        (_, Some(Subject::Postgres)) => return beside_postgres(&mut bench),
        (_, Some(Subject::Redis)) => bench.arg("--redis"),
        (_, Some(Subject::Coherent)) => bench.arg("--coherent"),
        (_, Some(Subject::Overload)) => bench.arg("--overload"),
        (_, Some(Subject::Isolation)) => bench.arg("--isolation"),
        (_, Some(Subject::Contention)) => bench.arg("--contention"),
        (Some(_), _) => &mut bench,
        (None, Some(Subject::Layers)) => {
            return run_command(Command::new(bin.join("layers")).arg(&options.seconds));
        }
        (None, Some(Subject::Large)) => return at_scale("large", options),
        (None, Some(Subject::Nodes)) => return at_scale("nodes", options),
        (None, Some(Subject::Growth)) => return at_scale("growth", options),
        (None, Some(Subject::Classes)) => return at_scale("classes", options),
        (None, Some(Subject::Vectors)) => return vectors(options),
        (None, Some(Subject::Load)) => bench.arg("--load"),
        (None, Some(Subject::Reads)) => bench.arg("--reads"),
        (None, Some(Subject::Backup)) => bench.args(["--backup", &options.items]),
        (None, Some(Subject::Undo)) => bench.args(["--undo", &options.items]),
        (None, Some(Subject::Sdks)) => return with_each_sdk(&bench),
        (None, None) if options.release => bench.arg("--out").arg(workspace_root().join(PAGE)),
        (None, None) => &mut bench,
    };
    run_command(&mut bench)
}

/// Builds the etcd 3.6 that `tests/etcd` pins. conda-forge has only 3.4.
fn etcd() -> Result<PathBuf> {
    let module = workspace_root().join("tests/etcd");
    let version = fingerprint(&std::fs::read_to_string(module.join("go.mod"))?);
    let folder = cached(&format!("etcd-{version:016x}"), |folder| {
        ensure!(on_path("go"), "install Go, which builds etcd");
        println!("building etcd, only the first time");
        run_command(
            Command::new("go")
                .args(["build", "-buildvcs=false", "-o"])
                .arg(folder.join("etcd"))
                .arg(".")
                .env("CGO_ENABLED", "0")
                .current_dir(&module),
        )
    })?;
    Ok(folder.join("etcd"))
}

/// Installs PostgreSQL for this run only. Under root its servers run as `nobody`, who cannot reach root's cache folder.
fn beside_postgres(bench: &mut Command) -> Result<()> {
    let folder = std::env::temp_dir().join(format!("stator-postgresql-{}", std::process::id()));
    // This fails if another user has prepared the folder.
    std::fs::create_dir(&folder)?;
    let prefix = folder.join("prefix");
    let result = conda::install_into(&prefix, POSTGRESQL)
        .and_then(|()| run_command(bench.arg("--postgres").arg(prefix.join("bin"))));
    std::fs::remove_dir_all(&folder)?;
    result
}

/// Fetches the SDKs, and runs `bench` with the program of each language.
fn with_each_sdk(bench: &Command) -> Result<()> {
    packages(&dax_clients::TOOLS)?;
    let sources = workspace_root().join("tests/dax");
    let cache = cache_directory()?;
    let mut python = Command::new(python::environment(python::TESTS)?.join("python"));
    python.arg(sources.join("latency.py"));
    let javascript = sdks::javascript(
        &sources.join("javascript"),
        &cache.join("dax-javascript"),
        "latency.mjs",
    )?;
    // `sdks::java` would switch off the optimising compiler.
    let mut java = Command::new("java");
    let class_path = sdks::maven(&sources.join("java"), &cache.join("dax-java"))?;
    java.args(["-cp", &class_path, "dev.stator.Latency"]);
    for (language, sdk) in [("Python", python), ("JavaScript", javascript), ("Java", java)] {
        let mut command = Command::new(bench.get_program());
        command.args(bench.get_args()).args(["--sdk", language, "--"]);
        run_command(command.arg(sdk.get_program()).args(sdk.get_args()))?;
    }
    Ok(())
}

fn vectors(options: &Options) -> Result<()> {
    require(&["micromamba"])?;
    let bin = python::environment("tests/tools/vector-bench-requirements.txt")?;
    run_command(
        Command::new(bin.join("python"))
            .arg("-u")
            .arg(workspace_root().join("tests/tools/vector_bench.py"))
            .args(["--rounds", &options.rounds])
            .arg("--embeddings")
            .arg(cache_directory()?.join("embeddings.npy"))
            .env("STATOR_STORAGE_NODE", program_path(options.profile(), "storage-node")),
    )
}

fn at_scale(subject: &str, options: &Options) -> Result<()> {
    run_command(
        Command::new(python::environment(python::DEMO)?.join("python"))
            .arg("-u")
            .arg(workspace_root().join("tests/tools/scale_bench.py"))
            .args([
                subject,
                "--seconds",
                &options.seconds,
                "--rounds",
                &options.rounds,
                "--items",
                &options.items,
            ])
            .env("STATOR_STORAGE_NODE", program_path(options.profile(), "storage-node")),
    )
}

/// Builds the measured programs and the load generator, but not the operator.
///
/// Each subject selects the same packages, so that all share their compiled dependencies.
fn build(options: &Options) -> Result<()> {
    let profile = options.profile();
    println!("building the programs ({profile} profile)");
    dependency_cache::restore(profile, &target_directory())?;
    let mut build = cargo(&[
        "build",
        "--profile",
        profile,
        "--locked",
        "--no-default-features",
        "--features=stator-dax-proxy/kubernetes",
        "--package=stator-storage-node",
        "--package=stator-dax-proxy",
        "--package=stator-storage-node-layers",
        "--package=stator-tests",
        "--package=stator",
        "--bin=storage-node",
        "--bin=dax-proxy",
        "--bin=bench",
    ]);
    match options.subject {
        Some(Subject::Undo) => build.arg("--bin=stator"),
        Some(Subject::Layers) => build.arg("--bin=layers"),
        _ => &mut build,
    };
    run_command(&mut build)?;
    dependency_cache::save(profile)
}

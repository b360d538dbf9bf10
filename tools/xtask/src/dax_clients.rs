//! Runs the published DAX clients for JavaScript and Java, and compares each answer with that of the storage node.
//!
//! The extended tier runs each client's matrix of operations once. `cargo xtask dax-clients` runs it without TLS, under TLS, and
//! with a cache of three nodes.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::pair::{Cache, Endpoints, client_environment, with_temporary};
use crate::process::{cache_directory, on_path, run as run_command, workspace_root};
use crate::python;
use crate::sdks::{java, javascript};
use crate::setup::{NODE_JS, Needed, packages};
use crate::test_build;

/// Password of Java's store of authorities. Java needs one, though it protects nothing here.
const PASSWORD: &str = "changeit";

/// The tools that fetch and run the clients.
pub(crate) const TOOLS: [Needed; 2] = [
    NODE_JS,
    Needed {
        what: "a JDK and Maven",
        package: "default-jdk-headless maven",
        found: || on_path("mvn") && on_path("keytool"),
    },
];

/// Runs each client's matrix of operations once. The programs must have been built.
pub(crate) fn run_once() -> Result<()> {
    let mut matrices = matrices()?;
    with_temporary(Cache::default(), |at| {
        matrices.iter_mut().try_for_each(|matrix| {
            run_command(
                matrix
                    .envs(client_environment(&at.node))
                    .env("STATOR_DAX", format!("dax://{}", at.cache)),
            )
        })
    })
}

/// Fetches the clients.
pub(crate) fn install() -> Result<()> {
    matrices().map(drop)
}

/// Fetches the clients, and returns the commands that run their matrices.
fn matrices() -> Result<[Command; 2]> {
    packages(&TOOLS)?;
    let (sources, cache) = (workspace_root().join("tests/dax"), cache_directory()?);
    Ok([
        javascript(&sources.join("javascript"), &cache.join("dax-javascript"), "matrix.mjs")?,
        java(&sources.join("java"), &cache.join("dax-java"), "dev.stator.Matrix")?,
    ])
}

/// Builds everything, then runs each client's matrix of operations without TLS, under TLS and with three nodes.
pub(crate) fn run() -> Result<()> {
    let mut matrices = matrices()?;
    test_build::build_programs(&["storage-node", "dax-proxy"])?;
    let folder = std::env::temp_dir().join(format!("stator-certificate-{}", std::process::id()));
    std::fs::create_dir_all(&folder).context("no temporary folder")?;
    let outcome = make_certificate(&folder).and_then(|()| {
        let mut run_all = |at: &Endpoints, url: String| {
            println!("{url}");
            matrices.iter_mut().try_for_each(|matrix| {
                run_command(
                    trusting(matrix, &folder)
                        .envs(client_environment(&at.node))
                        .env("STATOR_DAX", &url),
                )
            })
        };
        let alone = Cache { cluster: false, certificate: Some(&folder) };
        with_temporary(alone, |at| {
            run_all(at, format!("dax://{}", at.cache))?;
            run_all(at, format!("daxs://{}", at.cache_tls))
        })?;
        let cluster = Cache { cluster: true, certificate: None };
        println!("three nodes");
        with_temporary(cluster, |at| run_all(at, format!("dax://{}", at.cache)))
    });
    std::fs::remove_dir_all(&folder).context("cannot remove the certificate")?;
    outcome
}

/// Issues a certificate for the address of the cache, and writes its authority in the formats that the clients read. It is for the
/// address and not for `localhost`, because the client for JavaScript resolves names only by DNS.
fn make_certificate(folder: &Path) -> Result<()> {
    run_command(
        Command::new(python::environment(python::TESTS)?.join("python"))
            .arg(workspace_root().join("tests/dax/certificate.py"))
            .arg(folder)
            .arg("127.0.0.1"),
    )?;
    run_command(
        Command::new("keytool")
            .args(["-importcert", "-noprompt", "-alias", "authority"])
            .args(["-storetype", "PKCS12", "-storepass", PASSWORD, "-file"])
            .arg(folder.join("ca.crt"))
            .arg("-keystore")
            .arg(folder.join("authorities.p12")),
    )
}

/// Makes a matrix trust the authority in `folder`.
fn trusting<'a>(matrix: &'a mut Command, folder: &Path) -> &'a mut Command {
    let store = folder.join("authorities.p12");
    matrix.env("NODE_EXTRA_CA_CERTS", folder.join("ca.crt")).env(
        "JAVA_TOOL_OPTIONS",
        format!(
            "-Djavax.net.ssl.trustStore={} -Djavax.net.ssl.trustStorePassword={PASSWORD}",
            store.display()
        ),
    )
}

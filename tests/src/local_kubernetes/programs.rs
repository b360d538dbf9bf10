//! The programs that the cluster runs. They are kept in a cache outside of the repository.
//!
//! Where micromamba exists they come from conda-forge. Otherwise they are built from source.
//! The Go module in `tests/local-kubernetes/` pins the versions of the programs and of all their dependencies. One build
//! makes all of them, since they share most packages. The name of their folder depends on what they were built from, so
//! another version is built beside the old one.

#![expect(
    clippy::disallowed_types,
    reason = "real builds take real time: nothing here is simulated"
)]

mod conda;
pub mod packages;

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail};

use super::Progress;

const GO_MOD: &str = include_str!("../../local-kubernetes/go.mod");

/// Files that decide what is built, besides Go's own release.
const SOURCES: [&str; 4] = [
    GO_MOD,
    include_str!("../../local-kubernetes/go.sum"),
    include_str!("../../local-kubernetes/coredns/main.go"),
    include_str!("../../local-kubernetes/etcd/main.go"),
];

/// The package of each program. The program is named after the last part.
const PACKAGES: [&str; 9] = [
    "k8s.io/kubernetes/cmd/kube-apiserver",
    "k8s.io/kubernetes/cmd/kube-controller-manager",
    "k8s.io/kubernetes/cmd/kube-scheduler",
    "k8s.io/kubernetes/cmd/kube-proxy",
    "k8s.io/kubernetes/cmd/kubelet",
    "k8s.io/kubernetes/cmd/kubectl",
    "./etcd",
    "./coredns",
    "helm.sh/helm/v3/cmd/helm",
];

/// The cache outside of the repository: `STATOR_CACHE`, else `XDG_CACHE_HOME/stator`, else `~/.cache/stator`.
///
/// # Errors
///
/// If the environment names none of them.
pub fn cache_directory() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(directory) = variable("STATOR_CACHE") {
        // The processes of one run have different working directories.
        return Ok(Path::new(env!("STATOR_WORKSPACE")).join(directory));
    }
    if let Some(directory) = variable("XDG_CACHE_HOME") {
        return Ok(PathBuf::from(directory).join("stator"));
    }
    let home = std::env::var_os("HOME").context("neither STATOR_CACHE nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cache/stator"))
}

/// Programs that are built.
#[derive(Debug, Clone)]
pub struct Programs {
    folder: PathBuf,
}

impl Programs {
    /// Finds the programs in the cache, or installs or builds them.
    ///
    /// # Errors
    ///
    /// If they have to be built and Go is missing or too old, or the build fails.
    pub fn ensure(progress: Progress<'_>) -> Result<Self> {
        let all = cache_directory()?.join("programs");
        let built = all.join(folder_name()?);
        let installed = all.join(format!("conda-{:016x}", checksum(&conda::PACKAGES)));
        let found =
            || [built.clone(), installed.join("bin")].into_iter().find(|folder| folder.exists());
        if let Some(folder) = found() {
            return Ok(Self { folder });
        }
        // Another process that comes meanwhile waits, and then finds the programs.
        fs::create_dir_all(&all).with_context(|| all.display().to_string())?;
        let lock = fs::File::create(all.join("lock")).context("the lock of the programs")?;
        lock.lock().context("the lock of the programs")?;
        if found().is_none() && conda::is_available() {
            progress("installing Kubernetes, etcd, CoreDNS and helm from conda-forge");
            // conda-forge does not have every package for every platform.
            if let Err(problem) = conda::install(&installed) {
                progress(&format!("they are not available from conda-forge: {problem:#}"));
            }
        }
        if let Some(folder) = found() {
            return Ok(Self { folder });
        }
        progress(
            "building Kubernetes, etcd, CoreDNS and helm from source, once per version: \
             about nine minutes on two slow cores",
        );
        let start = Instant::now();
        build(&built, progress)?;
        progress(&format!("built in {} s", start.elapsed().as_secs()));
        Ok(Self { folder: built })
    }

    /// The API server.
    pub(super) fn kube_apiserver(&self) -> PathBuf {
        self.folder.join("kube-apiserver")
    }

    /// The built-in controllers.
    pub(super) fn kube_controller_manager(&self) -> PathBuf {
        self.folder.join("kube-controller-manager")
    }

    /// The scheduler.
    pub(super) fn kube_scheduler(&self) -> PathBuf {
        self.folder.join("kube-scheduler")
    }

    /// kube-proxy.
    pub(super) fn kube_proxy(&self) -> PathBuf {
        self.folder.join("kube-proxy")
    }

    /// kubelet.
    pub(super) fn kubelet(&self) -> PathBuf {
        self.folder.join("kubelet")
    }

    /// etcd.
    pub(super) fn etcd(&self) -> PathBuf {
        self.folder.join("etcd")
    }

    /// The DNS server.
    pub(super) fn coredns(&self) -> PathBuf {
        self.folder.join("coredns")
    }

    /// The command line client.
    #[must_use]
    pub fn kubectl(&self) -> PathBuf {
        self.folder.join("kubectl")
    }

    /// The folder with kubectl and helm.
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

/// `kubernetes-<version>-<checksum of the sources>`.
fn folder_name() -> Result<String> {
    let version = version(GO_MOD, "k8s.io/kubernetes")?;
    Ok(format!("kubernetes-{version}-{:016x}", checksum(&SOURCES)))
}

/// 64-bit FNV-1a, which gives the same on every machine and with every release.
fn checksum(texts: &[&str]) -> u64 {
    texts.iter().flat_map(|text| text.bytes()).fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The version that a go.mod requires of a module.
fn version<'a>(go_mod: &'a str, module: &str) -> Result<&'a str> {
    go_mod
        .lines()
        .map(|line| line.trim().trim_start_matches("require "))
        .find_map(|line| line.strip_prefix(module)?.strip_prefix(' ')?.split(' ').next())
        .with_context(|| format!("no requirement of {module} in go.mod"))
}

/// A free path beside `folder`. It is renamed when all programs are in it, so an interruption leaves no incomplete set.
fn partial(folder: &Path) -> Result<PathBuf> {
    let partial = folder.with_file_name("partial");
    if partial.exists() {
        fs::remove_dir_all(&partial).with_context(|| partial.display().to_string())?;
    }
    Ok(partial)
}

fn build(folder: &Path, progress: Progress<'_>) -> Result<()> {
    let partial = partial(folder)?;
    fs::create_dir(&partial).with_context(|| partial.display().to_string())?;
    let go = go()?;
    let all = packages_to_compile(&go)?;
    let mut command = module(&go);
    command
        .args(["build", "-v", "-trimpath", "-buildvcs=false"])
        // The linker would remove debug information anyway. Without it, and with less garbage collection, the compiler needs a
        // third less processor time.
        .arg("-gcflags=all=-dwarf=false")
        .env("GOGC", "400")
        .arg(format!("-ldflags=-s -w {}", version_flags()?))
        .arg("-o")
        .arg(&partial)
        .args(PACKAGES)
        .stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
    // With -v, Go writes a line for each package that it compiles. All other lines tell what went wrong.
    let mut compiled = 0_usize;
    let mut complaints = Vec::new();
    for line in BufReader::new(child.stderr.take().context("no pipe")?).lines() {
        let line = line.context("the output of go build")?;
        if line.contains([' ', '\t', '#']) {
            if !line.starts_with("go: downloading") {
                complaints.push(line);
            }
            continue;
        }
        compiled += 1;
        if compiled.is_multiple_of(500) {
            progress(&format!("{compiled} of {all} packages are compiled"));
        }
    }
    if !child.wait().context("go build")?.success() {
        bail!("building the programs of the local cluster failed:\n{}", complaints.join("\n"));
    }
    fs::rename(&partial, folder).with_context(|| folder.display().to_string())
}

/// The number of packages that the programs are made of. Fetches their sources.
fn packages_to_compile(go: &Path) -> Result<usize> {
    let output = module(go)
        .args(["list", "-deps"])
        .args(PACKAGES)
        .output()
        .context("cannot start go list")?;
    if !output.status.success() {
        bail!(
            "the sources of the local cluster's programs cannot be fetched: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(output.stdout.iter().filter(|byte| **byte == b'\n').count())
}

/// A `go` command in the folder of the module.
fn module(go: &Path) -> Command {
    let mut command = Command::new(go);
    command
        .current_dir(Path::new(env!("STATOR_WORKSPACE")).join("tests/local-kubernetes"))
        .env("CGO_ENABLED", "0")
        .env("GOWORK", "off");
    command
}

/// Flags that write the version into the programs. Without them, clients see v0.0.0.
fn version_flags() -> Result<String> {
    let version_of_helm = version(GO_MOD, "helm.sh/helm/v3")?;
    let version = version(GO_MOD, "k8s.io/kubernetes")?;
    let package = "k8s.io/component-base/version";
    let mut numbers = version.trim_start_matches('v').split('.');
    let major = numbers.next().unwrap_or_default();
    let minor = numbers.next().unwrap_or_default();
    Ok(format!(
        "-X {package}.gitVersion={version} -X {package}.gitMajor={major} -X {package}.gitMinor={minor} \
         -X helm.sh/helm/v3/internal/version.version={version_of_helm}"
    ))
}

fn go() -> Result<PathBuf> {
    ["go", "/usr/local/go/bin/go"]
        .map(PathBuf::from)
        .into_iter()
        .find(|program| {
            Command::new(program)
                .arg("version")
                .output()
                .is_ok_and(|output| output.status.success())
        })
        .context("the local cluster's programs are built with Go 1.24 or later, which is missing: https://go.dev/dl")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_programs_lie_under_the_version_that_the_module_pins() {
        let version = version(GO_MOD, "k8s.io/kubernetes").unwrap();
        assert!(version.starts_with("v1."), "{version}");
        let name = folder_name().unwrap();
        assert!(name.starts_with(&format!("kubernetes-{version}-")), "{name}");
    }

    #[test]
    fn conda_and_the_module_pin_the_same_minor_versions() {
        for (package, module) in
            [("kubernetes-server", "k8s.io/kubernetes"), ("kubernetes-helm", "helm.sh/helm/v3")]
        {
            let (minor, _) = version(GO_MOD, module).unwrap()[1..].rsplit_once('.').unwrap();
            let pinned = format!("{package}={minor}.");
            assert!(conda::PACKAGES.iter().any(|package| package.starts_with(&pinned)), "{pinned}");
        }
    }

    #[test]
    fn staging_modules_stand_at_the_version_of_their_release() {
        let release = version(GO_MOD, "k8s.io/kubernetes").unwrap();
        let staging = release.replacen("v1.", "v0.", 1);
        let replaced: Vec<_> =
            GO_MOD.lines().filter_map(|line| line.trim().split_once(" => ")).collect();
        assert!(replaced.len() > 25, "{replaced:?}");
        for (from, to) in replaced {
            assert_eq!(to, format!("{from} {staging}"));
        }
    }
}

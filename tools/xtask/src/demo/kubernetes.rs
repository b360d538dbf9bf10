//! `cargo xtask demo --kubernetes`: installs the chart on a real Kubernetes, applies a Table, and uses it with boto3.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;

use super::Serving;
use crate::kind::{self, Kind};
use crate::process::{
    OwnedChild, PROGRAMS, build, cache_directory, on_path, output_of, program_path, require, run,
    workspace_root,
};
use crate::{images, setup};

const NAMESPACE: &str = "stator-demo";
const TAG: &str = "demo";
/// Where `kubectl port-forward` listens, for clusters whose Services cannot be reached from this machine.
const FORWARD: &str = "127.0.0.1:18111";
const WAIT: &str = "--timeout=300s";

/// Which cluster the demo uses.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// kind if there is Docker, else local.
    Auto,
    /// Three kubelets in namespaces on this machine. Needs Linux and root.
    Local,
    /// A new kind cluster, which is removed at the end.
    Kind,
    /// The cluster of the present KUBECONFIG. Its nodes must have the images already.
    Current,
}

/// A cluster and how to run programs against it.
enum Cluster {
    Local(Local),
    Kind(Kind),
    /// The context that was current at the start. The user may switch to another one meanwhile.
    Context(String),
}

struct Local {
    /// Folder for the cluster's files. The user's own local cluster has another one.
    state: PathBuf,
    /// The program that runs the cluster. It is built together with the images.
    program: PathBuf,
}

/// Installs everything, writes and reads, serves, and removes the cluster that it has created.
pub(super) fn demo(
    target: Target,
    manifest: &Path,
    profile: &str,
    python: &Path,
    serving: &Serving<'_>,
) -> Result<()> {
    let cluster = Cluster::choose(target, profile)?;
    let archives = if matches!(cluster, Cluster::Context(_)) {
        Vec::new()
    } else {
        build(
            profile,
            &[&PROGRAMS[..], &[images::WORKER, images::PACKER, "local-kubernetes"]].concat(),
        )?;
        println!("packing images");
        let options =
            images::Options { profile: profile.to_owned(), tag: TAG.to_owned(), out: None };
        images::pack(&options, &PROGRAMS)?
    };
    let outcome = cluster
        .up(&archives)
        .and_then(|()| cluster.install(manifest))
        .and_then(|table| cluster.use_table(&table, manifest, python, serving));
    // Also after a failure and after Ctrl-C.
    let down = cluster.down();
    outcome.and(down)
}

fn has_kind() -> bool {
    let mut docker = Command::new("docker");
    docker.arg("info").stdout(Stdio::null()).stderr(Stdio::null());
    on_path("kind") && docker.status().is_ok_and(|status| status.success())
}

impl Local {
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--state").arg(&self.state);
        command
    }
}

impl Cluster {
    /// Checks what the cluster needs of this machine, and creates nothing.
    fn choose(target: Target, profile: &str) -> Result<Self> {
        match target {
            Target::Auto if has_kind() => Self::choose(Target::Kind, profile),
            Target::Auto | Target::Local => {
                println!("the cluster is three kube nodes in namespaces of this machine");
                setup::for_local_kubernetes()?;
                let program = program_path(profile, "local-kubernetes");
                Ok(Self::Local(Local { state: cache_directory()?.join("demo"), program }))
            }
            Target::Kind => {
                kind::check_tools()?;
                Kind::new("demo").map(Self::Kind)
            }
            Target::Current => {
                require(&["kubectl", "helm"])?;
                let name = output_of(Command::new("kubectl").args(["config", "current-context"]))?;
                Ok(Self::Context(name.trim_end().to_owned()))
            }
        }
    }

    /// A command that can reach the cluster. On a local cluster it can also resolve the names of Services.
    fn command(&self, program: &str) -> Command {
        match self {
            Self::Local(local) => {
                let mut command = local.command();
                command.args(["exec", "--", program]);
                command
            }
            Self::Kind(kind) => kind.command(program),
            Self::Context(context) => {
                let mut command = Command::new(program);
                command.env("HELM_KUBECONTEXT", context);
                command.args((program == "kubectl").then(|| format!("--context={context}")));
                command
            }
        }
    }

    fn kubectl(&self, arguments: &[&str]) -> Command {
        let mut command = self.command("kubectl");
        command.args(["--namespace", NAMESPACE]).args(arguments);
        command
    }

    fn up(&self, archives: &[PathBuf]) -> Result<()> {
        match self {
            Self::Local(local) => {
                run(local.command().arg("setup"))?;
                run(local.command().arg("up"))?;
                run(local.command().arg("load-image").args(archives))
            }
            Self::Kind(kind) => kind.create(None).and_then(|()| kind.load(archives)),
            Self::Context(_) => Ok(()),
        }
    }

    /// Installs the chart and applies the manifest; returns the table's name.
    fn install(&self, manifest: &Path) -> Result<String> {
        let root = workspace_root();
        let mut helm = self.command("helm");
        helm.args(["upgrade", "--install", "stator"]).arg(root.join("charts/stator")).args([
            "--namespace",
            NAMESPACE,
            "--create-namespace",
            "--wait",
            "--timeout",
            "5m",
        ]);
        if matches!(self, Self::Context(_)) {
            println!(
                "the nodes must have the images of this chart: cargo xtask images builds them, and \
                 docs/how-to/install.md says how"
            );
        } else {
            helm.args(["--set", &format!("images.tag={TAG}")]);
        }
        if matches!(self, Self::Kind(_)) {
            helm.args(["--set", "storageCluster.podAntiAffinityType=preferred"]);
        }
        run(&mut helm)?;
        println!(
            "waiting until the table is Ready (storage nodes, certificates and cache start now)"
        );
        self.apply(manifest)?;
        run(&mut self.kubectl(&["get", "storageclusters,daxclusters,tables,pods"]))?;
        super::table_name(manifest)
    }

    /// Applies the manifest and waits until the table matches it.
    fn apply(&self, manifest: &Path) -> Result<()> {
        run(self.kubectl(&["apply", "--filename"]).arg(manifest))?;
        run(self.kubectl(&["wait", "--for=condition=Ready", WAIT, "--filename"]).arg(manifest))
    }

    fn use_table(
        &self,
        table: &str,
        manifest: &Path,
        python: &Path,
        serving: &Serving<'_>,
    ) -> Result<()> {
        let mut forward = Vec::new();
        let endpoint = if matches!(self, Self::Local(_)) {
            format!("http://dax.{NAMESPACE}.svc.cluster.local:8111")
        } else {
            forward.push(self.forward()?);
            format!("http://{FORWARD}")
        };
        let key = self.secret("AWS_ACCESS_KEY_ID")?;
        let secret = self.secret("AWS_SECRET_ACCESS_KEY")?;
        let mut client = self.command("env");
        client
            .arg(format!("AWS_ENDPOINT_URL={endpoint}"))
            .args(["AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1"])
            .arg(format!("AWS_ACCESS_KEY_ID={key}"))
            .arg(format!("AWS_SECRET_ACCESS_KEY={secret}"))
            .arg(python.join("python"))
            .arg(workspace_root().join("examples/demo.py"))
            .arg(table);
        run(&mut client)?;
        if serving.until.is_none() {
            return Ok(());
        }
        println!("\nserving until Ctrl-C, in namespace {NAMESPACE}");
        println!("  DynamoDB API, cached  {endpoint}");
        println!("  key                   kubectl --namespace {NAMESPACE} get secret default-root");
        if let Self::Kind(kind) = self {
            println!("  for kubectl           export KUBECONFIG={}", kind.kubeconfig().display());
        }
        if let Self::Local(local) = self {
            println!(
                "  a shell inside        cargo xtask local-kubernetes --state {} exec -- bash",
                local.state.display()
            );
        }
        println!("edit {} to change the table", manifest.display());
        serving.serve(&mut forward, &|| self.apply(manifest))
    }

    fn forward(&self) -> Result<OwnedChild> {
        let port = FORWARD.rsplit(':').next().unwrap_or_default();
        let child = OwnedChild::start(
            "kubectl port-forward",
            self.kubectl(&["port-forward", "service/dax", &format!("{port}:8111")])
                .stdout(Stdio::null()),
        )?;
        let start = Instant::now();
        while std::net::TcpStream::connect(FORWARD).is_err() {
            ensure!(start.elapsed() < Duration::from_secs(20), "the port is not forwarded");
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(child)
    }

    fn secret(&self, name: &str) -> Result<String> {
        let template = format!("go-template={{{{index .data \"{name}\" | base64decode}}}}");
        let output = self
            .kubectl(&["get", "secret", "default-root", "--output", &template])
            .output()
            .context("cannot run kubectl")?;
        if !output.status.success() {
            bail!("the Secret default-root: {}", String::from_utf8_lossy(&output.stderr));
        }
        String::from_utf8(output.stdout).context("a key that is no text")
    }

    fn down(&self) -> Result<()> {
        if !matches!(self, Self::Context(_)) {
            println!("\nremoving the cluster with its data");
        }
        match self {
            Self::Local(local) => run(local.command().arg("down")),
            Self::Kind(kind) => kind.delete(),
            Self::Context(_) => {
                println!("the chart and namespace {NAMESPACE} stay in your cluster");
                Ok(())
            }
        }
    }
}

//! `cargo xtask demo --kubernetes`: installs the chart on a real Kubernetes, applies a Table, and uses it with boto3.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;

use super::Serving;
use crate::process::{OwnedChild, PROGRAMS, output_of, require, run, workspace_root};
use crate::program_build::build;
use crate::{images, local_kubernetes};

const NAMESPACE: &str = "stator-demo";
const TAG: &str = "demo";
/// Where `kubectl port-forward` listens, for clusters whose Services cannot be reached from this machine.
const FORWARD: &str = "127.0.0.1:18111";
const WAIT: &str = "--timeout=300s";

/// Which cluster the demo uses.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// A new kind cluster with one node, which is removed at the end.
    #[value(alias = "auto", alias = "local")]
    Kind,
    /// The cluster of the present KUBECONFIG. Its nodes must have the images already.
    Current,
}

/// A cluster and how to run programs against it.
enum Cluster {
    Kind(local_kubernetes::Cluster),
    /// The context that was current at the start. The user may switch to another one meanwhile.
    Context(String),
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
            &[&PROGRAMS[..], &[images::WORKER, images::PACKER, local_kubernetes::PROGRAM]].concat(),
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

impl Cluster {
    /// Checks what the cluster needs of this machine, and creates nothing.
    fn choose(target: Target, profile: &str) -> Result<Self> {
        match target {
            Target::Kind => {
                local_kubernetes::check_machine()?;
                // Demos can run side by side.
                let name = format!("demo-{}", std::process::id());
                local_kubernetes::Cluster::named(&name, profile).map(Self::Kind)
            }
            Target::Current => {
                require(&["kubectl", "helm"])?;
                let name = output_of(Command::new("kubectl").args(["config", "current-context"]))?;
                Ok(Self::Context(name.trim_end().to_owned()))
            }
        }
    }

    /// Returns a command that can reach the cluster.
    fn command(&self, program: &str) -> Command {
        match self {
            Self::Kind(kind) => kind.exec(program),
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
            Self::Kind(kind) => kind.up(&["--one-node"]).and_then(|()| kind.load(archives)),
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
        let endpoint = if self.resolves_services() {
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
            println!("  a shell with kubectl  {} exec -- bash", kind.typed());
        }
        println!("edit {} to change the table", manifest.display());
        serving.serve(&mut forward, &|| self.apply(manifest))
    }

    /// Returns whether commands run in the cluster's network, as those of root do on kind.
    fn resolves_services(&self) -> bool {
        let Self::Kind(kind) = self else { return false };
        output_of(kind.exec("getent").args(["hosts", "kubernetes.default.svc.cluster.local"]))
            .is_ok()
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
            Self::Kind(kind) => kind.down(),
            Self::Context(_) => {
                println!("the chart and namespace {NAMESPACE} stay in your cluster");
                Ok(())
            }
        }
    }
}

//! The command `storage-node configure`: generates the files of a cluster without Kubernetes.
//!
//! | path | content |
//! |---|---|
//! | `ca.crt`, `ca.key` | the CA; no node gets its key |
//! | `client.env` | key, Region and endpoints for a shell |
//! | `nodes/NAME` | the node's files for `/etc/stator`, and the script `install` |

mod files;
mod settings;

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io, slice};

use stator_kit::clock::WallClock;
use stator_kit::rng::RandomSource;
use stator_kit::tls::TlsError;
use stator_kit::tls::issue::CertificateAuthority;

use self::files::{Files, at, entries, read_text};
use self::settings::{ADMIN_PORT, API_PORT, COPIED, Shared};
use crate::config::{ConfigureArgs, ConfigureCommand, Machine};

const NODES: &str = "nodes";
const SETTINGS: &str = "storage-node.env";
const CREDENTIALS: &str = "credentials.json";
const KEY: &str = "key.env";
const TLS: &str = "tls";

/// Why `configure` has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigureError {
    /// This path exists, and the command overwrites nothing.
    #[error("{0} already exists, and this command overwrites nothing")]
    Exists(PathBuf),
    /// A file or directory cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// The CA cannot be read, or a certificate cannot be made.
    #[error("certificates: {0}")]
    Tls(#[from] TlsError),
    /// An argument or an existing file is wrong, for this reason.
    #[error("{0}")]
    Invalid(String),
}

/// Runs a subcommand of `configure`. Returns the message that the command prints.
///
/// # Errors
/// [`ConfigureError`].
pub fn run(
    args: ConfigureArgs,
    clock: &dyn WallClock,
    random: &dyn RandomSource,
) -> Result<String, ConfigureError> {
    stator_kit::tls::install_crypto_provider();
    match args.command {
        ConfigureCommand::New { dir, machines, serve_flags } => {
            create(&dir, &machines, &serve_flags, clock.now(), random)
        }
        ConfigureCommand::AddNode { dir, machine } => add_node(&dir, &machine, clock.now()),
        ConfigureCommand::Renew { dir } => renew(&dir, clock.now()),
    }
}

fn create(
    dir: &Path,
    machines: &[Machine],
    serve_flags: &[String],
    now: SystemTime,
    random: &dyn RandomSource,
) -> Result<String, ConfigureError> {
    let [first, _, _, ..] = machines else {
        return Err(ConfigureError::Invalid(
            "name at least three nodes; for a single node, use the package's own settings"
                .to_owned(),
        ));
    };
    check_distinct(machines)?;
    let Shared { region, lines, files: mut common } = Shared::of_flags(serve_flags)?;
    let id = format!("AKIA{:016X}", random.next_u64());
    let secret = format!("{:032x}{:08x}", random.next_u128(), random.below(1 << 32));
    let credentials = serde_json::json!({"credentials": [{"accessKeyId": id, "secretAccessKey": secret, "principal": "root"}]});
    common.add(CREDENTIALS, format!("{credentials:#}\n"));
    common.add(KEY, format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}\n"));

    let authority = CertificateAuthority::new(&format!("Stator {region}"), now)?;
    let (api, admin) = (first.address(API_PORT), first.address(ADMIN_PORT));
    let client = format!(
        "export AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret}\n\
         unset AWS_SESSION_TOKEN\n\
         export AWS_REGION={region} AWS_DEFAULT_REGION={region}\n\
         export AWS_ENDPOINT_URL_DYNAMODB_STREAMS='http://{api}' AWS_ENDPOINT_URL_STS='http://{api}'\n\
         export AWS_ENDPOINT_URL_IAM='http://{api}' AWS_ENDPOINT_URL_APPLICATION_AUTO_SCALING='http://{api}'\n\
         export AWS_ENDPOINT_URL_DYNAMODB='http://{api}' STATOR_ADMIN='http://{admin}'\n"
    );
    let mut files = Files::default();
    files.add("ca.crt", authority.certificate_pem());
    files.add("ca.key", authority.key_pem().expose());
    files.add("client.env", client);
    for machine in machines {
        let settings = settings::of_node(machine, machines, &lines);
        let node = node_files(common.clone(), settings, issue(&authority, machine, now)?);
        files.add_below(&Path::new(NODES).join(&machine.name), node);
    }
    files.create(dir)?;
    let warning = rack_warning(machines, machines, dir).unwrap_or_default();
    Ok(format!(
        "{warning}Created {0}. Keep it secret: it has the access key and the CA's key.\n\
         Copy each directory in {0}/{NODES} to its machine, and run `sudo sh NAME/install` there.\n\
         Clients find key, Region and endpoints in {0}/client.env.",
        dir.display()
    ))
}

fn add_node(dir: &Path, machine: &Machine, now: SystemTime) -> Result<String, ConfigureError> {
    let (authority, existing) = open(dir)?;
    let Some((template, _)) = existing.first() else {
        return Err(ConfigureError::Invalid(format!("{} has no node", dir.display())));
    };
    let peers = Vec::from_iter(existing.iter().map(|(_, peer)| peer).chain([machine]).cloned());
    check_distinct(&peers)?;
    let mut common = Files::default();
    let optional = COPIED.into_iter().filter(|name| template.join(name).exists());
    for name in optional.chain([CREDENTIALS, KEY]) {
        common.copy(name, &template.join(name))?;
    }
    let settings = settings::of_node(machine, &peers, &read_text(&template.join(SETTINGS))?);
    let target = dir.join(NODES).join(&machine.name);
    node_files(common, settings, issue(&authority, machine, now)?).create(&target)?;
    let warning = rack_warning(slice::from_ref(machine), &peers, &target).unwrap_or_default();
    Ok(format!(
        "{warning}Created {} with the keys and settings of {}.\nCopy it to its machine, and run `sudo sh {}/install` there.",
        target.display(),
        template.display(),
        machine.name
    ))
}

fn renew(dir: &Path, now: SystemTime) -> Result<String, ConfigureError> {
    let (authority, nodes) = open(dir)?;
    for (node, machine) in &nodes {
        let (renewed, current) = (issue(&authority, machine, now)?, node.join(TLS));
        let mut old = (1..u32::MAX).map(|number| node.join(format!("{TLS}.old-{number}")));
        if let Some(old) = old.find(|old| !old.exists()).filter(|_| current.exists()) {
            fs::rename(&current, old).map_err(at(&current))?;
        }
        renewed.create(&current)?;
    }
    Ok(format!(
        "Renewed {} certificates.\n\
         Copy each directory in {}/{NODES} to its machine, and run `sudo sh NAME/install certificates` there.",
        nodes.len(),
        dir.display()
    ))
}

/// Reads the CA, and each node with its directory, in name order.
fn open(dir: &Path) -> Result<(CertificateAuthority, Vec<(PathBuf, Machine)>), ConfigureError> {
    let (certificate, key) = (read_text(&dir.join("ca.crt"))?, read_text(&dir.join("ca.key"))?);
    let mut nodes = Vec::new();
    for node in entries(&dir.join(NODES))?.into_iter().filter(|node| node.is_dir()) {
        let path = node.join(SETTINGS);
        let machine = settings::machine_in(&read_text(&path)?).ok_or_else(|| {
            ConfigureError::Invalid(format!(
                "{}: STATOR_PEERS lacks the node of STATOR_NODE_NAME",
                path.display()
            ))
        })?;
        nodes.push((node, machine));
    }
    Ok((CertificateAuthority::from_pem(&certificate, &key)?, nodes))
}

fn check_distinct(machines: &[Machine]) -> Result<(), ConfigureError> {
    for (count, Machine { name, host, .. }) in machines.iter().enumerate() {
        let mut earlier = machines.iter().take(count);
        if let Some(other) = earlier.find(|other| other.name == *name || other.host == *host) {
            return Err(ConfigureError::Invalid(format!(
                "{name}={host} conflicts with {}={}: each node needs its own name and host",
                other.name, other.host
            )));
        }
    }
    Ok(())
}

/// Returns a warning if a node in `new` names no rack although another one in `all` does.
///
/// Placement treats such a node as a failure domain of its own. If the node in fact shares a zone with another one,
/// two replicas of a group can end up in that zone. This is no error, because the node may have a zone to itself.
fn rack_warning(new: &[Machine], all: &[Machine], created: &Path) -> Option<String> {
    let named = all.iter().find(|machine| machine.names_a_rack())?;
    let Machine { name, host, .. } = new.iter().find(|machine| !machine.names_a_rack())?;
    Some(format!(
        "Warning: {} is in the rack {}, but {name} names no rack, and so is a rack of its own.\n\
         If {name} shares a zone or site with another node, one failure can take two of three replicas.\n\
         In that case, delete {}, and repeat the command with {name}={host}@RACK.\n\n",
        named.name,
        named.rack,
        created.display()
    ))
}

fn node_files(mut files: Files, settings: String, certificates: Files) -> Files {
    files.add(SETTINGS, settings);
    files.add("install", include_str!("configure/install.sh"));
    files.add_below(Path::new(TLS), certificates);
    files
}

fn issue(
    authority: &CertificateAuthority,
    machine: &Machine,
    now: SystemTime,
) -> Result<Files, TlsError> {
    let Machine { name, host, .. } = machine;
    let (certificate, key) = match host.parse() {
        Ok(address) => authority.issue_server_client(name, &[], &[address], now)?,
        Err(_) => authority.issue_server_client(name, slice::from_ref(host), &[], now)?,
    };
    let mut files = Files::default();
    files.add("ca.crt", authority.certificate_pem());
    files.add("tls.crt", certificate);
    files.add("tls.key", key.expose());
    Ok(files)
}

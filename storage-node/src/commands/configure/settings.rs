//! A node's `storage-node.env`, in the syntax that both systemd and a shell read.

use std::net::IpAddr;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{Args as _, Command, FromArgMatches as _};
use stator_backup_files::BackupStore;

use super::files::Files;
use super::{CREDENTIALS, ConfigureError, TLS};
use crate::config::{Machine, RPC_PORT, ServeArgs};

pub(super) const API_PORT: u16 = 8000;
pub(super) const ADMIN_PORT: u16 = 7001;
const OPS_PORT: u16 = 9090;

/// The paths of the systemd unit.
const SETTINGS_DIR: &str = "/etc/stator";
const DATA_DIR: &str = "/var/lib/stator/node";

/// The flags that name local files. Each node gets a copy under the flag's name.
pub(super) const COPIED: [&str; 7] = [
    "backup-secret",
    "backup-ca",
    "backup-copy-secret",
    "backup-copy-ca",
    "master-key-file",
    "kms-secret",
    "key-service-ca",
];

const RESERVED: &str = "--node-name --rack --peers --address --data-dir --credentials-file --tls-dir --insecure \
    --api-listen --rpc-listen --admin-listen --ops-listen";

/// What all nodes have in common.
pub(super) struct Shared {
    pub(super) region: String,
    pub(super) lines: String,
    pub(super) files: Files,
}

impl Shared {
    /// Validates `flags` as `serve` does, and turns each into its variable.
    pub(super) fn of_flags(flags: &[String]) -> Result<Self, ConfigureError> {
        let mut names = flags.iter().filter_map(|flag| flag.split('=').next());
        if let Some(flag) = names.find(|name| RESERVED.split(' ').any(|own| own == *name)) {
            return Err(invalid(format!(
                "this command decides {flag}; to change it, edit each node's storage-node.env"
            )));
        }
        // `of_node` replaces the name and the peers.
        let required = format!(
            "serve --node-name=a --peers=a=a:1 --data-dir={DATA_DIR} --credentials-file={SETTINGS_DIR}/{CREDENTIALS} \
             --tls-dir={SETTINGS_DIR}/{TLS}"
        );
        let serve = ServeArgs::augment_args(Command::new("serve"));
        // The workstation's variables must not reach the nodes.
        let parser = serve.clone().mut_args(|flag| flag.env(None::<&str>));
        let matches = parser
            .override_usage("storage-node configure new <DIR> <NODE>... -- <SERVE_FLAG>...")
            .try_get_matches_from(required.split(' ').chain(flags.iter().map(String::as_str)))
            .map_err(invalid)?;
        let args = ServeArgs::from_arg_matches(&matches).map_err(invalid)?;
        args.validate().map_err(invalid)?;
        args.keys.open().map_err(invalid)?;
        let mirror = args.backups.mirror.mirror().map(|mirror| mirror.store);
        for store in args.backups.store().iter().chain(&mirror) {
            BackupStore::open(store, "").map_err(invalid)?;
        }

        let mut shared =
            Self { region: args.region, lines: String::new(), files: Files::default() };
        for flag in serve.get_arguments() {
            let (id, name) = (flag.get_id().as_str(), flag.get_long().unwrap_or_default());
            if matches.value_source(id) != Some(ValueSource::CommandLine) && name != "region" {
                continue;
            }
            let variable =
                flag.get_env().ok_or_else(|| invalid(format!("--{name} has no variable")))?;
            let values = matches.get_raw(id).into_iter().flatten();
            let mut value = Vec::from_iter(values.map(|value| value.to_string_lossy())).join(",");
            if COPIED.contains(&name) {
                shared.files.copy(name, Path::new(&value))?;
                value = format!("{SETTINGS_DIR}/{name}");
            }
            if value.contains(|c: char| c == '\'' || c.is_control()) {
                return Err(invalid(format!(
                    "--{name} must have no apostrophe or control character"
                )));
            }
            shared.lines += &assignment(&variable.to_string_lossy(), &value);
        }
        Ok(shared)
    }
}

/// The settings of `machine`, followed by those lines of `template` that belong to no single node.
pub(super) fn of_node(machine: &Machine, peers: &[Machine], template: &str) -> String {
    let listen = |port| match machine.host.parse::<IpAddr>() {
        Ok(_) => machine.address(port),
        Err(_) => format!("0.0.0.0:{port}"),
    };
    let peers = peers.iter().map(|peer| format!("{}={}", peer.name, peer.address(RPC_PORT)));
    let own = [
        ("STATOR_NODE_NAME", machine.name.clone()),
        ("STATOR_RACK", machine.rack.clone()),
        ("STATOR_PEERS", Vec::from_iter(peers).join(",")),
        ("STATOR_RPC_LISTEN", listen(RPC_PORT)),
        ("STATOR_ADMIN_LISTEN", listen(ADMIN_PORT)),
        ("STATOR_API_LISTEN", listen(API_PORT)),
        ("STATOR_OPS_LISTEN", listen(OPS_PORT)),
    ];
    let is_own = |name: &str| name == "STATOR_ADDRESS" || own.iter().any(|(own, _)| *own == name);
    let shared = template.lines().filter(|line| !line.split('=').next().is_some_and(is_own));
    let lines = own.iter().map(|(name, value)| assignment(name, value));
    lines.chain(shared.map(|line| format!("{line}\n"))).collect()
}

/// The name, host and rack of the node that has these settings.
pub(super) fn machine_in(settings: &str) -> Option<Machine> {
    let value = |name: &str| {
        let found =
            settings.lines().rev().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        found.map(|value| value.trim().trim_matches(['\'', '"']))
    };
    let name = value("STATOR_NODE_NAME")?;
    let listed = || {
        value("STATOR_PEERS")?
            .split(',')
            .find_map(|peer| peer.strip_prefix(name)?.strip_prefix('='))
    };
    let (host, _port) = value("STATOR_ADDRESS").or_else(listed)?.rsplit_once(':')?;
    let machine: Machine = format!("{name}={host}").parse().ok()?;
    Some(Machine { rack: value("STATOR_RACK").unwrap_or(name).to_owned(), ..machine })
}

fn assignment(variable: &str, value: &str) -> String {
    let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/=@[]".contains(c));
    if is_plain { format!("{variable}={value}\n") } else { format!("{variable}='{value}'\n") }
}

fn invalid(reason: impl std::fmt::Display) -> ConfigureError {
    ConfigureError::Invalid(reason.to_string())
}

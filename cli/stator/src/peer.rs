//! `stator peer`: pairs clusters by exchanging their peer files.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;
use stator_admin_api::Peer;
use stator_client::Client;
use stator_kit::task::TaskOwner;
use stator_kit::text;
use tokio::time::{Instant, sleep};

use crate::config::{OwnAddress, PeerCommand};
use crate::exit_code::NO;
use crate::global_tables;
use crate::name::segment;
use crate::output::{grid, harmless, print, print_json, say};

const FILE_SIZE_BYTES_MAX: u64 = 64 * 1024;
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn run(
    admin: &Client,
    command: PeerCommand,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    match command {
        PeerCommand::Exchange { others, own, dir } => {
            exchange(admin, &others, own, &dir, tasks).await?
        }
        PeerCommand::Show(own) => print_json(&identity(admin, own).await?).await?,
        PeerCommand::Add { file } => add(admin, &read(file, tasks).await?).await?,
        PeerCommand::Rotate { wait } => return rotate(admin, wait).await,
        PeerCommand::List => {
            let peers = global_tables::status(admin).await?.peers;
            print(&grid(
                &["REGION", "ADDRESS"],
                peers.iter().map(|peer| [harmless(&peer.region), harmless(&peer.address)]),
            ))
            .await?;
        }
        PeerCommand::Remove { other } => {
            admin
                .post::<Value>(&format!("/v1/peers/{}/remove", segment(&other)?), Vec::new())
                .await?;
            say(&format!("{} no longer trusts {other}", admin.region));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Begins a rotation, or joins the one that is under way. The exit code is 3 if it has not ended in time.
async fn rotate(admin: &Client, wait_seconds: u32) -> Result<ExitCode> {
    admin.post::<Value>("/v1/replication/rotate", Vec::new()).await?;
    let deadline = Instant::now() + Duration::from_secs(wait_seconds.into());
    while let Some(step) = global_tables::status(admin).await?.rotation {
        if Instant::now() >= deadline {
            say(&format!(
                "the rotation continues, and the old authority is still trusted: {}",
                harmless(&step)
            ));
            return Ok(ExitCode::from(NO));
        }
        sleep(Duration::from_millis(200)).await;
    }
    say(&format!(
        "{} has a new authority, and no paired Region trusts the old one. Delete its earlier peer files: adding one restores that trust",
        admin.region
    ));
    Ok(ExitCode::SUCCESS)
}

async fn exchange(
    admin: &Client,
    others: &[String],
    own: OwnAddress,
    dir: &Path,
    tasks: &TaskOwner,
) -> Result<()> {
    let file_of = |region: &str| anyhow::Ok(dir.join(format!("{}.peer.json", segment(region)?)));
    let own = identity(admin, own).await?;
    ensure!(
        !others.contains(&own.region),
        "this cluster is {} itself; paired clusters need different Region names",
        own.region
    );
    // The other side must not read half of the file.
    let (file, json) = (file_of(&own.region)?, serde_json::to_vec_pretty(&own)?);
    let partial = file.with_extension("partial");
    let written = std::fs::create_dir_all(dir)
        .and_then(|()| std::fs::write(&partial, json))
        .and_then(|()| std::fs::rename(&partial, &file));
    written.with_context(|| format!("cannot write {}", file.display()))?;
    say(&format!("wrote {}", file.display()));
    let deadline = Instant::now() + EXCHANGE_TIMEOUT;
    for region in others {
        let file = file_of(region)?;
        if !file.exists() {
            say(&format!(
                "waiting for {}; run this command for {region}, or copy its file here",
                file.display()
            ));
        }
        while !file.exists() {
            ensure!(
                Instant::now() < deadline,
                "{} has not appeared within ten minutes",
                file.display()
            );
            sleep(Duration::from_millis(200)).await;
        }
        let peer = read(file.clone(), tasks).await?;
        ensure!(peer.region == *region, "{} is the peer file of {}", file.display(), peer.region);
        add(admin, &peer).await?;
    }
    Ok(())
}

async fn identity(admin: &Client, OwnAddress { address }: OwnAddress) -> Result<Peer> {
    let has_port = |one: &str| {
        one.trim().parse::<http::uri::Authority>().is_ok_and(|parsed| parsed.port_u16().is_some())
    };
    ensure!(
        address.split(',').all(has_port),
        "--address must be HOST:PORT, such as db.example.com:7002"
    );
    Ok(Peer { address, ..admin.post("/v1/replication/identity", Vec::new()).await? })
}

async fn add(admin: &Client, peer: &Peer) -> Result<()> {
    admin.post::<Value>("/v1/peers", serde_json::to_vec(peer)?).await?;
    say(&format!("{} now trusts {} at {}", admin.region, peer.region, peer.address));
    Ok(())
}

async fn read(file: PathBuf, tasks: &TaskOwner) -> Result<Peer> {
    let name = if file == Path::new("-") {
        "standard input".to_owned()
    } else {
        file.display().to_string()
    };
    let contents = tasks.spawn_blocking("read a peer file", move || {
        if file != Path::new("-") {
            return text::read(&file, FILE_SIZE_BYTES_MAX);
        }
        let mut bytes = Vec::new();
        io::stdin().take(FILE_SIZE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(text::decode(&bytes)?.into_owned())
    });
    let contents = contents.await?.map_err(|problem| anyhow!("{name} {problem}"))?;
    let wrong = || format!("{name} is not the output of `stator peer show`");
    let peer: Peer = serde_json::from_str(&contents).with_context(wrong)?;
    ensure!(!peer.certificate.is_empty(), "{}: it has no certificate", wrong());
    let given: serde_json::Map<_, _> = serde_json::from_str(&contents).with_context(wrong)?;
    let known = serde_json::json!(peer);
    for member in given.keys().filter(|member| known.get(member.as_str()).is_none()) {
        crate::output::say(&format!(
            "warning: {name} has the unknown member {member:?}, which is ignored"
        ));
    }
    Ok(peer)
}

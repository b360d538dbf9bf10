//! An S3 server that keeps its objects in a folder, for tests of backups.

#![expect(clippy::print_stdout, reason = "its caller reads the address there")]

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use hyper_util::rt::TokioIo;
use s3s::auth::SimpleAuth;
use s3s::service::S3ServiceBuilder;
use stator_kit::task::TaskOwner;
use stator_tests::s3_folders::S3Folders;
use tokio::net::TcpListener;

/// Serves S3, and prints its address.
#[derive(Parser)]
struct Cli {
    /// Each folder in it is a bucket.
    folder: PathBuf,
    #[arg(long, default_value = "127.0.0.1")]
    address: IpAddr,
    /// 0 for any free port.
    #[arg(long, default_value_t = 0)]
    port: u16,
    #[arg(long, default_value = "test")]
    access_key_id: String,
    #[arg(long, default_value = "secret")]
    secret_access_key: String,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Cli { folder, address, port, access_key_id, secret_access_key } = Cli::parse();
    let mut service = S3ServiceBuilder::new(S3Folders::new(folder));
    service.set_auth(SimpleAuth::from_single(access_key_id, secret_access_key));
    let service = service.build();
    let listener = TcpListener::bind(SocketAddr::new(address, port)).await?;
    println!("http://{}", listener.local_addr()?);
    let connections = TaskOwner::new("connections");
    loop {
        let (socket, _) = listener.accept().await.context("no more connections")?;
        let service = service.clone();
        connections.spawn_background("connection", async move {
            let server = hyper::server::conn::http1::Builder::new();
            // A client that goes away ends its connection with an error, which is no problem of the server.
            drop(server.serve_connection(TokioIo::new(socket), service).await);
        });
    }
}

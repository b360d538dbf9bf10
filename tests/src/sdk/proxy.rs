//! One address for the endpoints of a [`Balancer`]. Like a Kubernetes Service, it passes each new connection to the next node that
//! is ready.

use anyhow::Result;
use serde_json::json;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::Balancer;
use crate::client::Answer;

/// It ends when this is dropped.
pub struct Proxy {
    /// The `http://` URL at which the proxy listens.
    pub url: String,
    _task: JoinSet<()>,
}

impl Proxy {
    /// # Errors
    /// If there is no free port.
    pub async fn start(balancer: Balancer) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            for turn in 0.. {
                let Ok((client, _)) = listener.accept().await else { return };
                connections.spawn(pass_on(client, balancer.clone(), turn));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { url, _task: task })
    }
}

/// An error closes the connection, which is all that the client learns.
async fn pass_on(mut client: TcpStream, balancer: Balancer, turn: usize) -> std::io::Result<()> {
    let endpoints = balancer.endpoints();
    for endpoint in
        endpoints.iter().cycle().skip(turn % endpoints.len().max(1)).take(endpoints.len())
    {
        if let Answer::Ok(_) = endpoint.call("ListTables", &json!({})).await {
            let mut node =
                TcpStream::connect(endpoint.endpoint().trim_start_matches("http://")).await?;
            client.set_nodelay(true)?;
            node.set_nodelay(true)?;
            return copy_bidirectional(&mut client, &mut node).await.map(drop);
        }
    }
    Ok(())
}

//! `stator console`: serves the console's page on this machine, for any endpoint.
//!
//! The page asks for a key and signs each call itself. This program only passes the calls on ([`relay`]), so no other program or
//! user of the machine gains a right through its port.

mod relay;

use std::env;
use std::net::Ipv4Addr;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{Request, Response, Uri};
use stator_client::{ATTEMPT_MAX, CallError};
use stator_console::Settings;
use stator_kit::http::{AMZ_JSON, ServerOptions, serve};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use self::relay::Relay;
use crate::config::ConsoleOptions;
use crate::output::{print, say};
use crate::target::{Address, Route, Target};

/// A browser opens six.
const CONNECTIONS_MAX: usize = 64;
/// A program that still runs after this time is the browser itself.
const OPENER_MAX: Duration = Duration::from_secs(3);

/// Serves until a signal comes, or until the port-forward ends.
pub(crate) async fn run(target: &Target, options: ConsoleOptions) -> Result<ExitCode> {
    let ConsoleOptions { port, no_browser } = options;
    let port = port.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener =
        listener.with_context(|| format!("port {port} cannot be opened; leave out --port"))?;
    let url = format!("http://{}/console/", listener.local_addr()?);
    let mut route = target.route().await?;
    let settings = settings(&route).await?;
    let needs_key = settings.needs_key;
    let relay = Arc::new(Relay {
        http: route.http.clone(),
        api: route.api.clone(),
        admin: route.admin.clone(),
        settings,
    });
    let handler = move |request| Arc::clone(&relay).answer(request);
    let options =
        ServerOptions { connections_max: CONNECTIONS_MAX, ..ServerOptions::new("console") };
    serve(listener, options, handler, &target.tasks);
    print(&format!("{url}\n")).await?;
    say(&format!("The console of {} is at this URL until you press Ctrl-C.", route.api.name));
    if needs_key {
        say(&how_to_get_a_key(target));
    }
    if !no_browser && !open_browser(&url).await {
        say("No browser could be started. Open the URL yourself.");
    }
    route.as_long_as_open(std::future::pending()).await
}

/// Finds out with unsigned calls what the endpoint offers.
async fn settings(route: &Route) -> Result<Settings> {
    let list = Request::post(format!("{}/", route.api.url))
        .header("content-type", AMZ_JSON)
        .header("x-amz-target", "DynamoDB_20120810.ListTables")
        .body(Bytes::from_static(br#"{"Limit":1}"#))?;
    let node = Request::get(format!("{}/v1/node", route.admin.url)).body(Bytes::new())?;
    let (list, node) =
        futures::try_join!(ask(route, &route.api, list), ask(route, &route.admin, node))?;
    for (address, answer) in [(&route.api, &list), (&route.admin, &node)] {
        let needs_tls = answer.status() == http::StatusCode::UPGRADE_REQUIRED;
        ensure!(!needs_tls, "{} requires TLS: use https:// with the same port", address.name);
    }
    let uri: Uri = route.api.url.parse()?;
    let is_amazon = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"]
        .iter()
        .any(|end| uri.host().is_some_and(|host| host.ends_with(end)));
    let says = |words| String::from_utf8_lossy(node.body()).contains(words);
    Ok(Settings {
        region: route.region.clone(),
        needs_key: !list.status().is_success(),
        has_admin_api: !is_amazon && (says("\"nodeId\"") || says("MissingAuthenticationToken")),
        signed_host: uri.authority().map(ToString::to_string),
    })
}

async fn ask(route: &Route, address: &Address, request: Request<Bytes>) -> Result<Response<Bytes>> {
    let answer = Box::pin(route.http.send(request, Instant::now() + ATTEMPT_MAX)).await;
    Ok(answer.map_err(|error| CallError::unreachable(&address.name, &error))?)
}

fn how_to_get_a_key(target: &Target) -> String {
    let Some((installation, kubectl)) = target.installation.as_ref().zip(target.commands().kubectl)
    else {
        return "The page asks for an access key of the endpoint.".to_owned();
    };
    let template =
        r#"{{range $name, $value := .data}}{{$name}}={{$value | base64decode}}{{"\n"}}{{end}}"#;
    format!(
        "The page asks for an access key. This prints the root key:\n  \
         {kubectl} get secret {} -o go-template='{template}'",
        installation.root_secret()
    )
}

/// The browser stays when this program ends: it has a process group of its own, which Ctrl-C does not reach.
async fn open_browser(url: &str) -> bool {
    let usual = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let named = env::var_os("BROWSER").filter(|name| !name.is_empty());
    let spawn = |program: &std::ffi::OsStr| {
        let mut command = Command::new(program);
        command.arg(url).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok()
    };
    let opener = named.and_then(|name| spawn(&name)).or_else(|| spawn(usual.as_ref()));
    let Some(mut opener) = opener else { return false };
    match timeout(OPENER_MAX, opener.wait()).await {
        Ok(status) => status.is_ok_and(|status| status.success()),
        Err(_) => true,
    }
}

//! Where the database is, the way to it, and who calls it.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use http::Uri;
use stator_admin_api::{ADMIN_SERVICE_NAME, Commands};
use stator_client::credentials::{
    Credentials, Profiles, Side, Source, configured_ca_file, configured_endpoint, default_source,
    named_source, profile_of_environment, region,
};
use stator_client::{Client, RetryPolicy, is_https};
use stator_kit::http::{ClientOptions, HttpClient, Proxies};
use stator_kit::sigv4::AccessKey;
use stator_kit::task::TaskOwner;
use stator_kit::tls::ReloadingClientConfig;

use crate::clock::EndpointClock;
use crate::config::{Connection, Invocation, KubernetesOptions};
use crate::kube::{Installation, PortForward};
use crate::output::{say, shell_word};

/// Names a folder with a key in files, such as a mounted Secret. It takes precedence over a key in the environment.
const KEY_FOLDER: &str = "STATOR_CREDENTIALS_DIR";

/// The database that the flags name.
pub(crate) struct Target {
    connection: Connection,
    invocation: Invocation,
    /// `None` for an endpoint.
    pub(crate) installation: Option<Installation>,
    pub(crate) tasks: TaskOwner,
}

/// An open way to the two APIs.
pub(crate) struct Route {
    pub(crate) http: HttpClient,
    pub(crate) api: Address,
    pub(crate) admin: Address,
    pub(crate) region: String,
    forward: Option<PortForward>,
}

#[derive(Clone, Debug)]
pub(crate) struct Address {
    /// Without a slash at its end.
    pub(crate) url: String,
    /// For messages.
    pub(crate) name: String,
}

/// A route with clients that sign.
pub(crate) struct Link {
    pub(crate) api: Arc<Client>,
    pub(crate) admin: Client,
    pub(crate) route: Route,
    /// The clock of both clients.
    pub(crate) clock: Arc<EndpointClock>,
}

impl Target {
    pub(crate) fn is_on_kubernetes(connection: &Connection, invocation: Invocation) -> bool {
        invocation.is_plugin || connection.kubernetes != KubernetesOptions::default()
    }

    pub(crate) async fn find(
        mut connection: Connection,
        invocation: Invocation,
        tasks: TaskOwner,
    ) -> Result<Self> {
        if !invocation.has_typed_profile {
            connection.profile = profile_of_environment();
        }
        let installation = if Self::is_on_kubernetes(&connection, invocation) {
            Some(Installation::find(&connection.kubernetes).await?)
        } else {
            let (profiles, profile) = (Profiles::of_home()?, connection.profile.as_deref());
            if !invocation.has_typed_endpoint {
                connection.endpoint = configured_endpoint(&profiles, profile);
            }
            if let Some(file) =
                configured_ca_file(&profiles, profile).filter(|_| !invocation.has_ca_file)
            {
                connection.ca_file = file;
            }
            None
        };
        Ok(Self { connection, invocation, installation, tasks })
    }

    pub(crate) async fn route(&self) -> Result<Route> {
        let Connection { endpoint, admin, region: asked_region, profile, ca_file, .. } =
            &self.connection;
        if let Some(installation) = &self.installation {
            let tls = Box::pin(pod_tls(installation, ca_file)).await?;
            let scheme = if tls.is_some() { "https" } else { "http" };
            let forward = Box::pin(
                installation.forward(self.connection.kubernetes.pod.as_deref(), &self.tasks),
            )
            .await?;
            let address = |port| Address {
                url: format!("{scheme}://127.0.0.1:{port}"),
                name: format!("the pod {}", forward.pod),
            };
            return Ok(Route {
                http: HttpClient::new(
                    ClientOptions { tls, ..ClientOptions::default() },
                    &self.tasks,
                ),
                api: address(forward.api_port),
                admin: address(forward.admin_port),
                region: asked_region.clone().unwrap_or_else(|| installation.region().to_owned()),
                forward: Some(forward),
            });
        }
        let (api, admin) = (address(endpoint)?, address(admin.as_ref().unwrap_or(endpoint))?);
        let needs_tls = [&api.url, &admin.url].iter().any(|url| is_https(url))
            || self.source().is_ok_and(|source| source.needs_tls());
        let tls = needs_tls.then(|| ReloadingClientConfig::trusting(ca_file));
        let tls = tls.transpose().context("the CA certificates of --ca-file or AWS_CA_BUNDLE, or of ca_bundle or REQUESTS_CA_BUNDLE")?;
        let options =
            ClientOptions { tls, proxies: Proxies::of_environment(), ..ClientOptions::default() };
        let http = HttpClient::new(options, &self.tasks);
        let region = region(asked_region.clone(), &Profiles::of_home()?, profile.as_deref());
        Ok(Route { http, api, admin, region, forward: None })
    }

    pub(crate) async fn link(&self, retry_policy: RetryPolicy) -> Result<Link> {
        let credentials = async {
            match self.root_key().await? {
                Some(key) => Ok(Credentials::Key(key)),
                None => self.source().map(Credentials::from),
            }
        };
        let (route, credentials) = futures::try_join!(self.route(), credentials)?;
        let clock = Arc::new(EndpointClock::default());
        let client = |address: &Address, service| Client {
            http: route.http.clone(),
            endpoint: address.url.clone(),
            name: address.name.clone(),
            region: route.region.clone(),
            service,
            credentials: credentials.clone(),
            clock: clock.clone(),
            retry_policy,
        };
        let api = Arc::new(client(&route.api, "dynamodb"));
        let admin = client(&route.admin, ADMIN_SERVICE_NAME);
        Ok(Link { api, admin, route, clock })
    }

    /// Returns a link that goes by the database's time, for commands that read or write the times of workers.
    pub(crate) async fn timed_link(&self) -> Result<Link> {
        let link = Box::pin(self.link(RetryPolicy::Short)).await?;
        link.clock.follow(&link.api).await;
        Ok(link)
    }

    /// Returns the key if it is known without a call to the database or to STS.
    pub(crate) async fn fixed_key(&self) -> Option<AccessKey> {
        let given = self.connection.key.clone().access_key();
        self.root_key().await.ok().flatten().or(given)
    }

    /// Returns the key of a cluster on Kubernetes, unless a flag names another.
    async fn root_key(&self) -> Result<Option<AccessKey>> {
        let Invocation { has_typed_key, has_typed_profile, .. } = self.invocation;
        match self.installation.as_ref().filter(|_| !has_typed_key && !has_typed_profile) {
            Some(installation) => installation.root_key().await.map(Some),
            None => Ok(None),
        }
    }

    /// A flag takes precedence over all variables, and a key in the environment over `AWS_PROFILE`.
    fn source(&self) -> Result<Source> {
        let Connection { endpoint, profile, key, .. } = &self.connection;
        let Invocation { has_typed_key, has_typed_profile, .. } = self.invocation;
        let folder = key_folder(KEY_FOLDER).filter(|_| !has_typed_key);
        let given = folder.or_else(|| key.clone().access_key().map(Source::Fixed));
        match (given.filter(|_| has_typed_key || !has_typed_profile), profile) {
            (Some(given), _) => Ok(given),
            (None, Some(name)) if has_typed_profile => {
                named_source(&Profiles::of_home()?, name, Side::Own)
            }
            (None, _) => {
                let endpoint = endpoint.parse().unwrap_or_default();
                default_source(&Profiles::of_home()?, profile.as_deref(), &endpoint)
            }
        }
    }

    pub(crate) fn commands(&self) -> Commands {
        let Connection { endpoint, admin, profile, .. } = &self.connection;
        let Some(installation) = &self.installation else {
            let mut stator = match admin {
                Some(admin) => format!("stator --admin {}", shell_word(admin)),
                None if !self.invocation.has_typed_endpoint => "stator".to_owned(),
                None => format!("stator --endpoint {}", shell_word(endpoint)),
            };
            if let Some(profile) = profile.as_ref().filter(|_| self.invocation.has_typed_profile) {
                stator += &format!(" --profile {}", shell_word(profile));
            }
            return Commands { stator, kubectl: None };
        };
        let flags = installation.kubectl.shown_flags();
        let program = if self.invocation.is_plugin { "kubectl stator" } else { "stator" };
        let stator = match self.connection.kubernetes.cluster {
            Some(_) => format!("{program} {flags} --cluster {}", installation.name()),
            None => format!("{program} {flags}"),
        };
        Commands { stator, kubectl: Some(format!("kubectl {flags}")) }
    }
}

impl Route {
    /// Ends long work when its port-forward ends, which no retry would mend.
    pub(crate) async fn as_long_as_open<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let Some(forward) = &mut self.forward else { return work.await };
        tokio::select! {
            biased;
            outcome = work => outcome,
            error = forward.ended() => Err(error),
        }
    }
}

/// Returns the folder that `variable` names, as a source of keys.
pub(crate) fn key_folder(variable: &str) -> Option<Source> {
    let folder = std::env::var_os(variable).filter(|folder| !folder.is_empty());
    folder.map(|folder| Source::Folder(folder.into()))
}

/// TLS through a port-forward, whose local address is in no certificate.
async fn pod_tls(
    installation: &Installation,
    ca_file: &Path,
) -> Result<Option<ReloadingClientConfig>> {
    let status = |member| installation.cluster.text(&format!("/status/tls/{member}"));
    let (Some(stage @ ("Preferred" | "Required")), Some(secret), Some(server_name)) =
        (status("stage"), status("secretName"), status("serverName"))
    else {
        return Ok(None);
    };
    let tls = match installation.authorities(secret).await {
        Ok(pem) => ReloadingClientConfig::trusting_pem(&pem)
            .with_context(|| format!("ca.crt of the Secret {secret}"))?,
        // The pods still take plain text, and Kubernetes encrypts the port-forward.
        Err(_) if stage == "Preferred" => return Ok(None),
        Err(error) => {
            say(&format!("note: trusting --ca-file instead of the Secret {secret}: {error:#}"));
            ReloadingClientConfig::trusting(ca_file)
                .context("the CA certificates of --ca-file or AWS_CA_BUNDLE")?
        }
    };
    Ok(Some(tls.with_server_name(server_name)))
}

pub(crate) fn address(url: &str) -> Result<Address> {
    let uri: Uri = url
        .parse()
        .with_context(|| format!("{url:?} is not a URL; the form is http://host:port"))?;
    if uri.authority().is_none() || !matches!(uri.scheme_str(), Some("http" | "https")) {
        bail!("{url:?} is not an endpoint; the form is http://host:port");
    }
    let url = url.trim_end_matches('/');
    Ok(Address { url: url.to_owned(), name: url.to_owned() })
}

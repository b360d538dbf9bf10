//! The clients of a migration's source. They share neither the target's key nor its CA.

use std::env;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use http::Uri;
use stator_client::credentials::{Credentials, Profiles, Side, Source, local_key, named_source};
use stator_client::{Client, RetryPolicy, is_https};
use stator_kit::clock::SharedClock;
use stator_kit::http::{ClientOptions, HttpClient, Proxies};
use stator_kit::sigv4::{AccessKeyArgs, Secret};
use stator_kit::task::TaskOwner;
use stator_kit::tls::{ReloadingClientConfig, SYSTEM_CA_FILE};

use crate::config::SourceOptions;
use crate::target::{address, key_folder};

/// For DynamoDB and for DynamoDB Streams.
pub(super) fn clients(
    options: &SourceOptions,
    clock: &SharedClock,
    tasks: &TaskOwner,
) -> Result<[Arc<Client>; 2]> {
    let api = address(&options.source_endpoint).context("--source-endpoint")?.url;
    let streams = match &options.source_streams_endpoint {
        Some(url) => address(url).context("--source-streams-endpoint")?.url,
        None => streams_endpoint(&api)?,
    };
    let keys = keys(options, &api.parse()?)?;
    let needs_tls = [&api, &streams].iter().any(|url| is_https(url)) || keys.needs_tls();
    let of_profile = match &options.source_profile {
        Some(name) if options.source_ca_file == Path::new(SYSTEM_CA_FILE) => {
            Profiles::of_home()?.ca_bundle(Some(name))
        }
        _ => None,
    };
    let ca_file = of_profile.as_ref().unwrap_or(&options.source_ca_file);
    let tls = needs_tls.then(|| ReloadingClientConfig::trusting(ca_file));
    let tls = tls
        .transpose()
        .context("the CA certificates of --source-ca-file, or of the profile's ca_bundle")?;
    let http =
        ClientOptions { tls, proxies: Proxies::of_environment(), ..ClientOptions::default() };
    let (http, credentials) = (HttpClient::new(http, tasks), Credentials::from(keys));
    Ok([api, streams].map(|endpoint| {
        Arc::new(Client {
            http: http.clone(),
            name: endpoint.clone(),
            endpoint,
            region: options.source_region.clone(),
            service: "dynamodb",
            credentials: credentials.clone(),
            clock: Arc::clone(clock),
            retry_policy: RetryPolicy::Long,
        })
    }))
}

fn keys(options: &SourceOptions, endpoint: &Uri) -> Result<Source> {
    if options.source_web_identity {
        return Source::of_web_identity().context(
            "--source-web-identity needs AWS_ROLE_ARN, AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ENDPOINT_URL_STS",
        );
    }
    if let Some(profile) = options.source_profile.as_deref() {
        return named_source(&Profiles::of_home()?, profile, Side::Other);
    }
    let variable = |name| env::var(format!("STATOR_SOURCE_{name}")).ok();
    let given = AccessKeyArgs {
        aws_access_key_id: variable("ACCESS_KEY_ID"),
        aws_secret_access_key: variable("SECRET_ACCESS_KEY").map(Secret::new),
        aws_session_token: variable("SESSION_TOKEN").map(Secret::new),
    };
    // Not the default profile, which is the target's.
    let given = key_folder("STATOR_SOURCE_CREDENTIALS_DIR")
        .or_else(|| given.access_key().map(Source::Fixed));
    given.or_else(Source::of_container).or_else(|| local_key(endpoint)).context(
        "no access key for the source: set STATOR_SOURCE_ACCESS_KEY_ID and \
         STATOR_SOURCE_SECRET_ACCESS_KEY, or name a --source-profile",
    )
}

/// Only Amazon serves streams at another host.
fn streams_endpoint(api: &str) -> Result<String> {
    let host = api.parse::<Uri>()?.host().unwrap_or_default().to_ascii_lowercase();
    let domains = [
        (".amazonaws.com", "streams."),
        (".amazonaws.com.cn", "streams."),
        (".api.aws", "streams-"),
    ];
    for (domain, prefix) in domains {
        let Some(service) = host.strip_suffix(domain) else { continue };
        match service.split_once('.') {
            Some(("dynamodb", region)) if !region.contains('.') => {
                return Ok(format!("https://{prefix}{host}"));
            }
            _ if service.split('.').any(|part| part.starts_with("dynamodb") || part == "ddb") => {
                bail!(
                    "Amazon serves the streams of {host} at another host: add --source-streams-endpoint"
                );
            }
            // A load balancer, for example.
            _ => {}
        }
    }
    Ok(api.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amazon_has_its_streams_at_another_host() {
        let check = |api: &str, expected: Option<&str>| {
            let found = streams_endpoint(&format!("https://{api}")).ok();
            assert_eq!(found, expected.map(|host| format!("https://{host}")));
        };
        check("dynamodb.eu-west-1.amazonaws.com", Some("streams.dynamodb.eu-west-1.amazonaws.com"));
        check("dynamodb.eu-west-1.api.aws", Some("streams-dynamodb.eu-west-1.api.aws"));
        check("dynamodb-fips.us-east-1.amazonaws.com", None);
        check("a.elb.eu-west-1.amazonaws.com", Some("a.elb.eu-west-1.amazonaws.com"));
        check("dynamodb.example:8000", Some("dynamodb.example:8000"));
    }
}

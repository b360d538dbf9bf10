//! The flags that say where the database is, and who calls it.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use stator_client::DEFAULT_ENDPOINT;
use stator_kit::sigv4::AccessKeyArgs;

/// Which endpoint, and as whom.
#[derive(Debug, Args)]
#[command(next_help_heading = "Endpoint")]
pub struct Connection {
    /// The URL of the DynamoDB API; also read from AWS_ENDPOINT_URL and the profile. `storage-node dev` and the admin port of `storage-node serve` also serve the admin API.
    #[arg(
        long,
        global = true,
        visible_alias = "endpoint-url",
        value_name = "URL",
        env = "AWS_ENDPOINT_URL_DYNAMODB",
        default_value = DEFAULT_ENDPOINT
    )]
    pub endpoint: String,
    /// The admin API, if it is not at --endpoint.
    #[arg(long, global = true, value_name = "URL")]
    pub admin: Option<String>,
    /// The Region to sign for. Default: AWS_REGION, AWS_DEFAULT_REGION, the profile, us-east-1.
    #[arg(long, global = true)]
    pub region: Option<String>,
    /// A profile of ~/.aws/credentials and ~/.aws/config. The flag takes precedence over an access key in the environment; the variable does not. AWS_DEFAULT_PROFILE takes precedence over AWS_PROFILE.
    #[arg(long, global = true, env = "AWS_PROFILE")]
    pub profile: Option<String>,
    /// CA certificates (PEM) to verify the endpoint against; also read from the profile's ca_bundle and REQUESTS_CA_BUNDLE.
    #[arg(
        long,
        global = true,
        env = "AWS_CA_BUNDLE",
        default_value = stator_kit::tls::SYSTEM_CA_FILE
    )]
    pub ca_file: PathBuf,
    /// The access key that signs the requests.
    #[command(flatten)]
    pub key: AccessKeyArgs,
    /// Where to find the database on Kubernetes.
    #[command(flatten)]
    pub kubernetes: KubernetesOptions,
}

/// With any of these the program looks for the database on Kubernetes.
#[derive(Debug, Default, Args, PartialEq, Eq)]
pub struct KubernetesOptions {
    /// The namespace of the StorageCluster. Default: the context's namespace.
    #[arg(long, short, global = true, help_heading = "Kubernetes")]
    pub namespace: Option<String>,
    /// The name of the StorageCluster. Default: the only one in the namespace, or `default`.
    #[arg(long, global = true, value_name = "NAME", help_heading = "Kubernetes")]
    pub cluster: Option<String>,
    /// The storage pod to ask. Default: any ready one.
    #[arg(long, global = true, value_name = "NAME", help_heading = "Kubernetes")]
    pub pod: Option<String>,
    /// The context of the kubeconfig.
    #[arg(long, global = true, help_heading = "Kubernetes")]
    pub context: Option<String>,
    /// The kubeconfig file. Default: the one that kubectl uses.
    #[arg(long, global = true, value_name = "FILE", help_heading = "Kubernetes")]
    pub kubeconfig: Option<PathBuf>,
}

/// How the program was called. On Kubernetes a typed flag counts and a variable does not: that is usually meant for Amazon.
#[derive(Clone, Copy, Debug)]
pub struct Invocation {
    /// Whether the program runs as `kubectl stator`.
    pub is_plugin: bool,
    /// Whether `--endpoint` is on the command line.
    pub has_typed_endpoint: bool,
    /// Whether `--admin` is on the command line.
    pub has_typed_admin: bool,
    /// Whether the id of an access key is on the command line.
    pub has_typed_key: bool,
    /// Whether `--profile` is on the command line.
    pub has_typed_profile: bool,
    /// Whether `--ca-file` or its variable is set.
    pub has_ca_file: bool,
}

impl Invocation {
    pub(super) fn new(is_plugin: bool, matches: &ArgMatches) -> Self {
        let is_typed = |flag| matches.value_source(flag) == Some(ValueSource::CommandLine);
        Self {
            is_plugin,
            has_typed_endpoint: is_typed("endpoint"),
            has_typed_admin: is_typed("admin"),
            has_typed_key: is_typed("aws_access_key_id"),
            has_typed_profile: is_typed("profile"),
            has_ca_file: matches.value_source("ca_file") != Some(ValueSource::DefaultValue),
        }
    }
}

//! The commands and their flags.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use stator_kit::sigv4::AccessKeyArgs;

#[cfg(feature = "kubernetes")]
use crate::run::RunArgs;

/// DynamoDB-compatible tables on Kubernetes.
#[derive(Parser)]
#[command(version)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands of the operator's program.
#[derive(Subcommand)]
pub enum Command {
    /// Run as the operator in a Kubernetes cluster.
    #[cfg(feature = "kubernetes")]
    Run(RunArgs),
    /// Apply the Tables of a manifest to a DynamoDB endpoint, without Kubernetes.
    Apply {
        /// The manifest: one or more YAML documents.
        #[arg(long, short)]
        file: PathBuf,
        /// URL of the DynamoDB API.
        #[arg(long)]
        endpoint: String,
        /// Region that requests are signed for.
        #[arg(long, env = "AWS_REGION", default_value = "us-east-1")]
        region: String,
        /// The access key that signs the requests.
        #[command(flatten)]
        key: AccessKeyArgs,
    },
}

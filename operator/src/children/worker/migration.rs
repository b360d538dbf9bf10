//! Translates a `Migration` into the command `stator migrate run`.

use super::{Duty, Workload, cluster_authority, cluster_variables, secret_folder};
use crate::{
    children::secrets::{ACCESS_KEY_ID, SECRET_ACCESS_KEY},
    crd::{Migration, StorageCluster},
    names::{PUBLIC_ROOTS_FILE, WorkerNames},
    plan::{
        tls,
        worker::{Delivery, SecretUse, migration::Remote},
    },
};

const TLS_VOLUME: &str = "remote-tls";

/// The Secret with the key, and then the one with the CA, if any.
pub fn secrets(remote: Remote<'_>) -> Vec<SecretUse> {
    let mut all = vec![SecretUse {
        field: format!("{}.credentialsSecretName", remote.field()),
        name: remote.table.credentials_secret_name.clone(),
        members: &[ACCESS_KEY_ID, SECRET_ACCESS_KEY],
        delivery: Delivery::Key(if remote.is_source { "STATOR_SOURCE_" } else { "AWS_" }),
    }];
    all.extend(remote.table.tls_secret_name.clone().map(|name| SecretUse {
        field: format!("{}.tlsSecretName", remote.field()),
        name,
        members: &["ca.crt"],
        delivery: Delivery::Volume(TLS_VOLUME.to_owned()),
    }));
    all
}

/// Returns the workload that moves the table between `cluster` and `remote`.
pub fn workload(migration: &Migration, remote: Remote<'_>, cluster: &StorageCluster) -> Workload {
    let (spec, other) = (&migration.spec, remote.table);
    let other_name = other.table_name.as_ref().unwrap_or(&spec.table_name);
    let other_authority = match other.tls_secret_name {
        Some(_) => format!("{}/ca.crt", secret_folder(TLS_VOLUME)),
        None => PUBLIC_ROOTS_FILE.to_owned(),
    };
    let name = WorkerNames::of_migration(migration).qualified();
    let mut args = vec!["migrate".to_owned(), "run".to_owned(), name, "--stay".to_owned()];
    let variables = if remote.is_source {
        args.extend([
            format!("--source-table={other_name}"),
            format!("--table={}", spec.table_name),
            format!("--source-endpoint={}", other.endpoint),
            format!("--source-region={}", other.region),
            format!("--source-ca-file={other_authority}"),
        ]);
        args.extend(
            other.streams_endpoint.iter().map(|url| format!("--source-streams-endpoint={url}")),
        );
        cluster_variables(cluster)
    } else {
        args.extend([
            format!("--source-table={}", spec.table_name),
            format!("--table={other_name}"),
            format!("--source-endpoint={}", tls::endpoint(cluster)),
            format!("--source-region={}", cluster.spec.region),
            "--source-web-identity".to_owned(),
        ]);
        args.extend(cluster_authority(cluster).map(|file| format!("--source-ca-file={file}")));
        vec![
            ("AWS_ENDPOINT_URL_DYNAMODB", other.endpoint.clone()),
            ("AWS_REGION", other.region.clone()),
            ("AWS_CA_BUNDLE", other_authority),
        ]
    };
    args.extend(spec.enable_stream.then(|| "--enable-stream".to_owned()));
    args.extend(spec.capacity_percent.map(|percent| format!("--capacity-percent={percent}")));
    args.extend(spec.segments.map(|segments| format!("--segments={segments}")));
    args.extend(spec.full_comparison.then(|| "--full-comparison".to_owned()));
    args.extend(spec.finish.then(|| "--finish".to_owned()));
    Workload {
        duty: Duty::Consumer,
        replicas: 1,
        args,
        variables,
        secrets: secrets(remote),
        resources: spec.resources.clone(),
        scheduling: spec.scheduling.clone(),
    }
}

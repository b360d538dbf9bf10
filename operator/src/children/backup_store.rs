//! What `spec.backup` of a `StorageCluster` adds to the pods of its storage nodes.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{append, extend};
use crate::crd::backup_store::{BackupStore, CertificateAuthority};

/// The names that belong to one of the two stores.
struct Names {
    /// The beginning of its flags, of its volumes and of the folder for its files.
    prefix: &'static str,
    /// The volume of a store that is one, and the folder in its destination.
    volume: &'static str,
}

const FIRST: Names = Names { prefix: "backup", volume: "backups" };
const SECOND: Names = Names { prefix: "backup-copy", volume: "backup-copies" };

/// Adds flags, volumes and the service account to a pod whose first container is the storage node.
pub(super) fn add(pod: &mut Value, store: &BackupStore) {
    add_store(pod, store, &FIRST);
    if let Some(copies) = &store.copy_to {
        add_store(pod, &copies.as_store(), &SECOND);
        let days = copies.keep_deleted_days;
        let days = days.map(|days| json!(format!("--backup-copy-keep-deleted-days={days}")));
        append(pod, "/containers/0/args", days.into_iter().collect());
    }
    if let Some(name) = &store.service_account_name {
        extend(pod, json!({"serviceAccountName": name}));
    }
}

fn add_store(pod: &mut Value, store: &BackupStore, names: &Names) {
    let Names { prefix, volume } = names;
    let [secret_path, authority_path] =
        ["secret", "ca"].map(|name| format!("/etc/stator/{prefix}/{name}"));
    let mut args = vec![json!(format!("--{prefix}-store={}", store.destination))];
    let options = options(store);
    args.extend(
        options.iter().map(|(key, value)| json!(format!("--{prefix}-option={key}={value}"))),
    );
    if let Some(days) = store.recovery_period_in_days {
        args.push(json!(format!("--recovery-days={days}")));
    }
    if let Some(seconds) = store.archive_interval_seconds {
        args.push(json!(format!("--archive-seconds={seconds}")));
    }
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    let mut mount = |name: &str, path: &str, is_read_only: bool, source: Value| {
        let mut volume = json!({"name": name});
        extend(&mut volume, source);
        volumes.push(volume);
        let mut mount = json!({"name": name, "mountPath": path});
        if is_read_only {
            extend(&mut mount, json!({"readOnly": true}));
        }
        mounts.push(mount);
    };
    if let Some(name) = &store.secret_name {
        args.push(json!(format!("--{prefix}-secret={secret_path}")));
        let secret = json!({"secret": {"secretName": name, "defaultMode": 0o440}});
        mount(&format!("{prefix}-secret"), &secret_path, true, secret);
    }
    if let Some(authority) = &store.certificate_authority {
        args.push(json!(format!("--{prefix}-ca={authority_path}/ca.crt")));
        mount(&format!("{prefix}-ca"), &authority_path, true, authority_volume(authority));
    }
    if let Some(name) = &store.volume_claim_name {
        let claim = json!({"persistentVolumeClaim": {"claimName": name}});
        mount(volume, &format!("/{volume}"), false, claim);
    }
    append(pod, "/containers/0/args", args);
    append(pod, "/containers/0/volumeMounts", mounts);
    append(pod, "/volumes", volumes);
}

/// The labels by which a cloud gives the pods an identity. Amazon's and Google's clouds need only the service account.
pub(super) fn pod_labels(store: &BackupStore) -> Option<(&'static str, &'static str)> {
    let has_account = store.service_account_name.is_some();
    let copies = store.copy_to.iter().map(|copies| &copies.destination);
    let uses_azure = copies.chain([&store.destination]).any(|url| url.starts_with("az:"));
    (has_account && uses_azure).then_some(("azure.workload.identity/use", "true"))
}

/// The options of `--backup-option`, whose keys are those of the crate object_store. The manifest's own come last and win.
fn options(store: &BackupStore) -> BTreeMap<String, String> {
    let endpoint = match store.destination.split(':').next() {
        Some("gs") => "google_base_url",
        Some("az") => "azure_storage_endpoint",
        _ => "aws_endpoint",
    };
    let is_plain = store.endpoint.as_ref().is_some_and(|url| url.starts_with("http:"));
    let host_style = store.path_style.map(|path_style| (!path_style).to_string());
    let known = [
        (endpoint, store.endpoint.clone()),
        ("allow_http", is_plain.then(|| "true".to_owned())),
        ("aws_region", store.region.clone()),
        ("aws_virtual_hosted_style_request", host_style),
        ("aws_server_side_encryption", store.server_side_encryption.clone()),
        ("aws_sse_kms_key_id", store.kms_key_id.clone()),
    ];
    let known = known.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
    known.chain(store.options.clone()).collect()
}

pub(super) fn authority_volume(authority: &CertificateAuthority) -> Value {
    let items = json!([{"key": authority.key, "path": "ca.crt"}]);
    match &authority.config_map_name {
        Some(name) => json!({"configMap": {"name": name, "items": items}}),
        None => json!({"secret": {"secretName": authority.secret_name, "items": items}}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pod with this store, and the flags of its storage node.
    fn pod(store: Value) -> (Value, Vec<String>) {
        let store: BackupStore = serde_json::from_value(store).unwrap();
        let container = json!({"args": ["--first"], "volumeMounts": []});
        let mut pod = json!({"containers": [container], "volumes": []});
        add(&mut pod, &store);
        let args = pod["containers"][0]["args"].as_array().unwrap().iter().skip(1);
        let args = args.map(|arg| arg.as_str().unwrap().to_owned()).collect();
        (pod, args)
    }

    #[test]
    fn a_bucket_becomes_flags_and_a_secret() {
        let (pod, args) = pod(json!({
            "destination": "s3://bucket/prefix", "endpoint": "http://minio:9000", "region": "eu", "pathStyle": true,
            "secretName": "store", "certificateAuthority": {"configMapName": "trust", "key": "root.pem"},
            "recoveryPeriodInDays": 7, "options": {"aws_region": "us", "timeout": "30s"},
        }));
        let expected = [
            "--backup-store=s3://bucket/prefix",
            "--backup-option=allow_http=true",
            "--backup-option=aws_endpoint=http://minio:9000",
            "--backup-option=aws_region=us",
            "--backup-option=aws_virtual_hosted_style_request=false",
            "--backup-option=timeout=30s",
            "--recovery-days=7",
            "--backup-secret=/etc/stator/backup/secret",
            "--backup-ca=/etc/stator/backup/ca/ca.crt",
        ];
        assert_eq!(args, expected);
        assert_eq!(pod["volumes"][0]["secret"]["secretName"], "store");
        let items = json!([{"key": "root.pem", "path": "ca.crt"}]);
        assert_eq!(pod["volumes"][1]["configMap"], json!({"name": "trust", "items": items}));
        assert_eq!(pod["containers"][0]["volumeMounts"][1]["readOnly"], true);
    }

    #[test]
    fn a_directory_is_a_volume_that_can_be_written() {
        let (pod, args) =
            pod(json!({"destination": "file:///backups/shop", "volumeClaimName": "shared"}));
        assert_eq!(args, ["--backup-store=file:///backups/shop"]);
        let mounts = json!([{"name": "backups", "mountPath": "/backups"}]);
        assert_eq!(pod["containers"][0]["volumeMounts"], mounts);
    }

    #[test]
    fn a_second_store_has_flags_and_a_secret_of_its_own() {
        let copy = json!({
            "destination": "s3://copies", "endpoint": "https://other", "secretName": "other", "keepDeletedDays": 30,
        });
        let (pod, args) =
            pod(json!({"destination": "s3://bucket", "secretName": "store", "copyTo": copy}));
        let expected = [
            "--backup-store=s3://bucket",
            "--backup-secret=/etc/stator/backup/secret",
            "--backup-copy-store=s3://copies",
            "--backup-copy-option=aws_endpoint=https://other",
            "--backup-copy-secret=/etc/stator/backup-copy/secret",
            "--backup-copy-keep-deleted-days=30",
        ];
        assert_eq!(args, expected);
        assert_eq!(pod["volumes"][1]["secret"]["secretName"], "other");
        let mounts = &pod["containers"][0]["volumeMounts"];
        assert_eq!(mounts[1]["mountPath"], "/etc/stator/backup-copy/secret");
    }

    #[test]
    fn an_identity_of_the_pods_needs_no_secret() {
        let store = json!({"destination": "az://container", "serviceAccountName": "backup"});
        let (pod, args) = pod(store.clone());
        assert_eq!(args, ["--backup-store=az://container"]);
        assert_eq!(pod["serviceAccountName"], "backup");
        assert!(pod_labels(&serde_json::from_value(store).unwrap()).is_some());
    }

    #[test]
    fn a_second_store_on_azure_gets_the_workload_identity_too() {
        let has_label = |second: &str| {
            let store = json!({
                "destination": "s3://a", "serviceAccountName": "backup", "copyTo": {"destination": second},
            });
            pod_labels(&serde_json::from_value(store).unwrap()).is_some()
        };
        assert!(has_label("az://container") && !has_label("gs://bucket"));
    }
}

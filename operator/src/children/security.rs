//! What TLS, the audit log and encryption add to pods.
//!
//! The settings are flags, so an older image refuses to start. It would ignore unknown variables.

use serde_json::{Value, json};

use super::{Child, append, backup_store::authority_volume, extend, labels};
use crate::{
    crd::{
        StorageCluster,
        security::{Audit, Encryption, IssuerReference, MASTER_KEY, TlsStage, VAULT_TOKEN},
    },
    names::StorageNames,
    plan::tls,
};

const CERTIFICATE: (&str, &str, &str) = ("cert-manager.io/v1", "Certificate", "certificates");

/// The limit of X.509. cert-manager refuses a longer name.
const COMMON_NAME_BYTES_MAX: usize = 64;

/// Asks cert-manager for a Secret of the same name.
pub fn certificate(
    issuer: &IssuerReference,
    namespace: &str,
    name: String,
    hosts: &[String],
    owner: Option<&Value>,
) -> Child {
    // Issuers often allow only the names of their domain.
    let hosts: Vec<&String> = hosts.iter().filter(|host| host.contains(".svc")).collect();
    let mut spec = json!({"secretName": name, "dnsNames": hosts, "issuerRef": issuer});
    // Vault and Venafi require one by default.
    let fitting =
        hosts.iter().filter(|host| !host.starts_with('*') && host.len() <= COMMON_NAME_BYTES_MAX);
    if let Some(host) = fitting.min_by_key(|host| host.len()) {
        extend(&mut spec, json!({"commonName": host}));
    }
    certificate_of(&spec, namespace, name, owner)
}

/// `wanted` without its common name, if the same issuer has issued `live` without one. A new name would make cert-manager ask again,
/// and the issuer's policy may refuse it.
pub fn as_issued(wanted: &Child, live: &Value) -> Child {
    let mut spec = wanted.body.get("spec").cloned().unwrap_or_default();
    let keeps = live.pointer("/status/revision").is_some()
        && live.pointer("/spec/commonName").is_none()
        && live.pointer("/spec/issuerRef/name") == spec.pointer("/issuerRef/name");
    if let Some(spec) = spec.as_object_mut().filter(|_| keeps) {
        spec.remove("commonName");
    }
    let owner = wanted.body.pointer("/metadata/ownerReferences/0");
    certificate_of(&spec, &wanted.namespace, wanted.name.clone(), owner)
}

fn certificate_of(spec: &Value, namespace: &str, name: String, owner: Option<&Value>) -> Child {
    let labels = labels("certificate", &[]);
    Child::new(CERTIFICATE, namespace, name, owner, &labels, json!({"spec": spec}))
}

pub(super) fn add_to_storage(pod: &mut Value, cluster: &StorageCluster) {
    let spec = &cluster.spec;
    if let Some(stage) = tls::stage(cluster) {
        mount(pod, "api-tls-dir", "", secret(&StorageNames::of(cluster).api_tls_secret()));
        require_tls(pod, stage == TlsStage::Required);
    }
    if let Some(audit) = &spec.audit {
        add_audit(pod, audit, spec.backup.is_some());
    }
    if let Some(encryption) = &spec.encryption {
        add_encryption(pod, encryption);
    }
}

pub(super) fn require_tls(pod: &mut Value, is_required: bool) {
    if is_required {
        append(pod, "/containers/0/args", vec![json!("--require-tls")]);
    }
}

/// Mounts the CA without the private key beside it.
pub(super) fn trust_upstream(pod: &mut Value, secret: &str) {
    let source =
        json!({"secret": {"secretName": secret, "items": [{"key": "ca.crt", "path": "ca.crt"}]}});
    mount(pod, "upstream-ca-file", "ca.crt", source);
}

/// Events go to standard output while the backup store is not usable yet.
pub(super) fn add_audit(pod: &mut Value, audit: &Audit, has_store: bool) {
    flag(pod, "audit-log", audit.destination.as_deref().filter(|_| has_store).or(Some("stdout")));
    flag(pod, "audit-data-events", audit.data_events.as_deref());
    flag(
        pod,
        "audit-tables",
        Some(audit.tables.join(",").as_str()).filter(|tables| !tables.is_empty()),
    );
}

fn add_encryption(pod: &mut Value, encryption: &Encryption) {
    mount(pod, "master-key-file", MASTER_KEY, secret(&encryption.secret_name));
    if let Some(vault) = &encryption.vault {
        flag(pod, "vault-address", Some(&vault.address));
        flag(pod, "vault-transit-mount", vault.transit_mount.as_deref());
        flag(pod, "vault-namespace", vault.namespace.as_deref());
        if let Some(name) = &vault.token_secret_name {
            mount(pod, "vault-token-file", VAULT_TOKEN, secret(name));
        } else {
            flag(pod, "vault-role", vault.role.as_deref());
            flag(pod, "vault-auth-mount", vault.auth_mount.as_deref());
            let token = json!({"serviceAccountToken": {"audience": "vault", "path": "token"}});
            mount(pod, "vault-jwt-file", "token", json!({"projected": {"sources": [token]}}));
        }
    }
    if let Some(kms) = &encryption.kms {
        flag(pod, "kms-region", Some(&kms.region));
        flag(pod, "kms-endpoint", kms.endpoint.as_deref());
        if let Some(name) = &kms.secret_name {
            mount(pod, "kms-secret", "", secret(name));
        }
    }
    if let Some(authority) = &encryption.certificate_authority {
        mount(pod, "key-service-ca", "ca.crt", authority_volume(authority));
    }
    if let Some(name) = &encryption.service_account_name {
        extend(pod, json!({"serviceAccountName": name}));
    }
}

fn secret(name: &str) -> Value {
    json!({"secret": {"secretName": name, "defaultMode": 0o440}})
}

fn flag(pod: &mut Value, name: &str, value: Option<&str>) {
    if let Some(value) = value {
        append(pod, "/containers/0/args", vec![json!(format!("--{name}={value}"))]);
    }
}

/// Mounts a volume, and passes one of its files to the flag `name`. An empty `file` passes the directory.
fn mount(pod: &mut Value, name: &str, file: &str, mut volume: Value) {
    let folder = format!("/etc/stator/{name}");
    extend(&mut volume, json!({"name": name}));
    append(pod, "/volumes", vec![volume]);
    append(
        pod,
        "/containers/0/volumeMounts",
        vec![json!({"name": name, "mountPath": folder, "readOnly": true})],
    );
    flag(pod, name, Some(&format!("{folder}/{file}")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_common_name_has_at_most_64_characters() {
        let issuer = serde_json::from_value(json!({"name": "vault"})).unwrap();
        for (letters, length) in [(51, Some(64)), (52, None)] {
            let names = StorageNames::new("default", &"n".repeat(letters));
            let hosts = names.api_certificate_names("cluster.local");
            let child = certificate(&issuer, &names.namespace, "c".to_owned(), &hosts, None);
            assert_eq!(child.body["spec"]["commonName"].as_str().map(str::len), length);
        }
    }
}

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
    let spec = json!({"spec": {"secretName": name, "dnsNames": hosts, "issuerRef": issuer}});
    let kind = ("cert-manager.io/v1", "Certificate", "certificates");
    Child::new(kind, namespace, name, owner, &labels("certificate", &[]), spec)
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

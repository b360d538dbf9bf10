//! Access keys and the list of callers. Keys are random and generated once; the list follows from the keys.
//!
//! These Secrets have no owner references. Like the volumes they stay when a `StorageCluster` is deleted, and serve it again
//! when it is applied again.

use std::collections::BTreeMap;

use k8s_openapi::{
    ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_kit::{rng::RandomSource, sigv4::AccessKey, text};

use super::Child;
use crate::names::{FIELD_MANAGER, STORAGE_CLUSTER_LABEL, StorageNames};
use crate::{crd::access, names::MANAGED_BY};

/// Member of a Secret with an access key's id, and the environment variable of the AWS SDKs.
pub const ACCESS_KEY_ID: &str = "AWS_ACCESS_KEY_ID";
/// Member of a Secret with an access key's secret, and the environment variable of the AWS SDKs.
pub const SECRET_ACCESS_KEY: &str = "AWS_SECRET_ACCESS_KEY";
/// Member of the Secret with the list of callers.
pub const CREDENTIALS_FILE: &str = "credentials.json";
/// On the Secret of an `AccessKey`: the `spec.revision` for which its key was issued.
pub const REVISION_LABEL: &str = "stator.dev/revision";
const ACCESS_KEY_LABEL: &str = "stator.dev/access-key";

/// An access key as a Secret holds it. `Debug` hides the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPair {
    /// The value of `AWS_ACCESS_KEY_ID`.
    pub id: String,
    /// The value of `AWS_SECRET_ACCESS_KEY`.
    pub secret: String,
}

impl std::fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyPair").field("id", &self.id).finish_non_exhaustive()
    }
}

impl KeyPair {
    /// A new key in the shape of Amazon's: an id of 20 and a secret of 40 characters (236 bits).
    pub fn generate(random: &dyn RandomSource) -> Self {
        Self {
            id: format!("STAT{}", characters(random, 16, b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")),
            secret: characters(
                random,
                40,
                b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/",
            ),
        }
    }

    /// Returns the key in the form that signs requests.
    pub fn access_key(&self) -> AccessKey {
        AccessKey::new(self.id.clone(), self.secret.clone())
    }

    /// Reads the key from a Secret that has both parts. Trims them: a Secret that was created from files has line ends in it.
    pub fn from_secret(secret: &Secret) -> Option<Self> {
        let part = |name| {
            let text = member(secret, name)?;
            Some(text::trimmed(&text).to_owned()).filter(|text| !text.is_empty())
        };
        Some(Self { id: part(ACCESS_KEY_ID)?, secret: part(SECRET_ACCESS_KEY)? })
    }

    /// Returns a Secret called `name` that holds this key and belongs to the storage cluster of `names`.
    pub fn to_secret(&self, names: &StorageNames, name: String) -> Secret {
        secret(
            names,
            name,
            [(ACCESS_KEY_ID, self.id.clone()), (SECRET_ACCESS_KEY, self.secret.clone())],
        )
    }
}

/// `length` random characters of `alphabet`. Its length is a power of two, so that all characters are equally likely.
fn characters(random: &dyn RandomSource, length: usize, alphabet: &[u8]) -> String {
    debug_assert!(alphabet.len().is_power_of_two(), "a remainder would be biased");
    (0..length)
        .map(|_| {
            let index =
                usize::try_from(random.next_u64() >> 32).unwrap_or_default() % alphabet.len();
            char::from(alphabet.get(index).copied().unwrap_or(b'A'))
        })
        .collect()
}

/// The text under a name in a Secret.
pub fn member(secret: &Secret, name: &str) -> Option<String> {
    secret
        .data
        .as_ref()?
        .get(name)
        .and_then(|bytes| Some(text::decode(&bytes.0).ok()?.into_owned()))
}

/// Whether the operator has created the Secret. It never changes one that somebody else has put under its name.
pub fn is_ours(secret: &Secret) -> bool {
    let labels = secret.metadata.labels.as_ref();
    labels.and_then(|labels| labels.get(MANAGED_BY)).is_some_and(|by| by == FIELD_MANAGER)
}

/// Returns a Secret called `name` that holds `members` and belongs to the storage cluster of `names`.
pub fn secret<const N: usize>(
    names: &StorageNames,
    name: String,
    members: [(&str, String); N],
) -> Secret {
    let belongs_to = (STORAGE_CLUSTER_LABEL, names.cluster.as_str());
    secret_of(&names.namespace, belongs_to, name, members)
}

/// A Secret with the label `belongs_to`, which names its cluster.
pub fn secret_of<const N: usize>(
    namespace: &str,
    belongs_to: (&str, &str),
    name: String,
    members: [(&str, String); N],
) -> Secret {
    let (label, cluster) = belongs_to;
    Secret {
        metadata: ObjectMeta {
            name: Some(name),
            namespace: Some(namespace.to_owned()),
            labels: Some(BTreeMap::from([
                ("app.kubernetes.io/name".to_owned(), "stator".to_owned()),
                (MANAGED_BY.to_owned(), FIELD_MANAGER.to_owned()),
                (label.to_owned(), cluster.to_owned()),
            ])),
            ..ObjectMeta::default()
        },
        data: Some(
            members
                .into_iter()
                .map(|(name, value)| (name.to_owned(), ByteString(value.into_bytes())))
                .collect(),
        ),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    }
}

/// The file of callers that storage and cache nodes read; `stator_kit::access` describes it.
#[derive(Debug, Serialize, Deserialize)]
struct CredentialsFile {
    credentials: Vec<Credential>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credential {
    access_key_id: String,
    secret_access_key: String,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    session_token: Option<String>,
    principal: String,
}

/// The three principals of a storage cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    /// For administrators.
    pub root: KeyPair,
    /// For the operator.
    pub operator: KeyPair,
    /// For cache nodes.
    pub dax: KeyPair,
    /// The CA against which the operator verifies the storage nodes. `None`: it uses plain text.
    pub authority: Option<String>,
}

impl Keys {
    /// The Secret with the list of callers. It is applied like other children, since it changes when a user replaces a key.
    pub fn credentials(&self, names: &StorageNames) -> Child {
        let file = CredentialsFile {
            credentials: [("root", &self.root), ("operator", &self.operator), ("dax", &self.dax)]
                .into_iter()
                .map(|(principal, key)| Credential {
                    access_key_id: key.id.clone(),
                    secret_access_key: key.secret.clone(),
                    session_token: None,
                    principal: principal.to_owned(),
                })
                .collect(),
        };
        let text = serde_json::to_string(&file).unwrap_or_default();
        let labels = super::labels("credentials", &[(STORAGE_CLUSTER_LABEL, &names.cluster)]);
        let data: Value = serde_json::to_value(ByteString(text.into_bytes())).unwrap_or_default();
        Child::new(
            ("v1", "Secret", "secrets"),
            &names.namespace,
            names.credentials_secret(),
            None,
            &labels,
            json!({"type": "Opaque", "data": {CREDENTIALS_FILE: data}}),
        )
    }
}

/// The host names in the certificate of the storage nodes: each pod under the headless Service, and the Service for clients,
/// both with and without Kubernetes' usual domain.
pub fn certificate_names(names: &StorageNames) -> Vec<String> {
    let namespace = &names.namespace;
    let mut all = vec!["localhost".to_owned()];
    for host in [format!("*.{}", names.storage()), names.service()] {
        for suffix in ["svc", "svc.cluster.local"] {
            all.push(format!("{host}.{namespace}.{suffix}"));
        }
    }
    all
}

/// Kubernetes deletes this Secret with its `AccessKey`. The Secrets of a cluster stay.
pub fn access_key_secret(object: &access::AccessKey, key: &KeyPair) -> Child {
    let (name, revision) = (object.name_any(), object.spec.revision.to_string());
    let labels =
        super::labels("access-key", &[(ACCESS_KEY_LABEL, &name), (REVISION_LABEL, &revision)]);
    let [id, secret] = [&key.id, &key.secret].map(|text| ByteString(text.clone().into_bytes()));
    let content = json!({"type": "Opaque", "data": {ACCESS_KEY_ID: id, SECRET_ACCESS_KEY: secret}});
    let namespace = object.namespace().unwrap_or_default();
    Child::new(
        ("v1", "Secret", "secrets"),
        &namespace,
        name,
        super::owner(object).as_ref(),
        &labels,
        content,
    )
}

/// Stricter than [`is_ours`], which also holds for a cluster's root key.
pub fn belongs_to(secret: &Secret, object: &access::AccessKey) -> bool {
    secret.labels().get(ACCESS_KEY_LABEL) == Some(&object.name_any())
}

#[cfg(test)]
mod tests {
    use stator_kit::rng::SeededRandom;

    use super::*;

    #[test]
    fn a_key_has_the_shape_of_amazons() {
        let key = KeyPair::generate(&SeededRandom::new(1));
        assert_eq!((key.id.len(), key.secret.len()), (20, 40));
        assert_ne!(key.secret, KeyPair::generate(&SeededRandom::new(2)).secret);
    }

    #[test]
    fn a_key_survives_its_secret() {
        let key = KeyPair::generate(&SeededRandom::new(1));
        let secret =
            key.to_secret(&StorageNames::new("default", "shop"), "default-root".to_owned());
        assert_eq!(KeyPair::from_secret(&secret), Some(key));
    }

    #[test]
    fn a_key_from_files_has_no_line_ends() {
        let secret = secret(
            &StorageNames::new("default", "shop"),
            "default-root".to_owned(),
            [
                (ACCESS_KEY_ID, "AKID\r\n".to_owned()),
                (SECRET_ACCESS_KEY, "\u{feff}hush\n".to_owned()),
            ],
        );
        let key = KeyPair::from_secret(&secret).unwrap();
        assert_eq!((key.id.as_str(), key.secret.as_str()), ("AKID", "hush"));
    }

    #[test]
    fn the_list_of_callers_is_stable() {
        let keys = Keys {
            authority: None,
            root: KeyPair::generate(&SeededRandom::new(1)),
            operator: KeyPair::generate(&SeededRandom::new(2)),
            dax: KeyPair::generate(&SeededRandom::new(3)),
        };
        let names = StorageNames::new("default", "shop");
        assert_eq!(keys.credentials(&names), keys.credentials(&names));
    }

    #[test]
    fn the_certificate_fits_the_peers_addresses() {
        let names = certificate_names(&StorageNames::new("default", "shop"));
        assert!(names.contains(&"*.default-storage.shop.svc".to_owned()));
    }

    #[test]
    fn a_key_does_not_show_its_secret() {
        let key = KeyPair::generate(&SeededRandom::new(1));
        assert!(!format!("{key:?}").contains(&key.secret));
    }
}

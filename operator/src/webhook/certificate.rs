//! The webhook's certificate. The operators issue and renew it, and tell the API server which authority to trust.

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use kube::{Api, api::Patch};
use serde_json::{Value, json};
use stator_kit::{clock::SharedClock, sigv4, tls::PemPair};

use crate::{
    apply::{Kubernetes, as_ourselves},
    controller::{
        ReconcileError,
        certificates::{CA_CERTIFICATE, CERTIFICATE, Certificates, PRIVATE_KEY, part},
    },
};

/// The names of the objects through which the API server reaches the webhook.
#[derive(Clone, Debug)]
pub struct Names {
    /// Namespace of the operator.
    pub namespace: String,
    /// The Service in front of the webhook.
    pub service: String,
    /// The `MutatingWebhookConfiguration` that registers the webhook.
    pub configuration: String,
}

impl Names {
    fn certificates(&self) -> Certificates<'_> {
        let (namespace, service) = (&self.namespace, &self.service);
        Certificates {
            namespace,
            belongs_to: ("app.kubernetes.io/component", "operator"),
            authority_secret: format!("{service}-ca"),
            authority_name: format!("stator webhook {namespace}"),
            secret: format!("{service}-tls"),
            common_name: service.clone(),
            // The API server connects to the Service under this name.
            host_names: vec![format!("{service}.{namespace}.svc")],
        }
    }
}

/// Issues the webhook's certificate.
pub struct Authority {
    /// The objects that the certificate is issued for.
    pub names: Names,
    /// Writes the Secrets and the webhook's CA bundle.
    pub kubernetes: Kubernetes,
    /// Gives the time for issuing and renewing certificates.
    pub clock: SharedClock,
}

impl Authority {
    /// The present certificate, issued or renewed if necessary. The API server trusts its authority by then.
    ///
    /// # Errors
    ///
    /// [`ReconcileError`].
    pub async fn converge(&self) -> Result<PemPair, ReconcileError> {
        let (names, kubernetes) = (&self.names, &self.kubernetes);
        let certificates = names.certificates();
        let live = certificates.converge(kubernetes, self.clock.now()).await?;
        let pair = PemPair {
            certificate: part(&live, CERTIFICATE)?,
            key: sigv4::Secret::new(part(&live, PRIVATE_KEY)?),
        };
        register(names, kubernetes, &part(&live, CA_CERTIFICATE)?).await?;
        Ok(pair)
    }
}

/// Writes the trusted authorities into the registration, unless it has them.
async fn register(names: &Names, kubernetes: &Kubernetes, trusted: &str) -> kube::Result<()> {
    let registrations: Api<MutatingWebhookConfiguration> = Api::all(kubernetes.client());
    let Some(live) = registrations.get_opt(&names.configuration).await? else {
        tracing::debug!(name = names.configuration, "the webhook is not registered");
        return Ok(());
    };
    if let Some(patch) = missing(&live, trusted) {
        registrations
            .patch(&names.configuration, &as_ourselves(), &Patch::Strategic(patch))
            .await?;
        tracing::info!(name = names.configuration, "the API server now trusts the webhook's CA");
    }
    Ok(())
}

/// The patch that the registration needs, if any. Kubernetes merges webhooks by their names.
fn missing(live: &MutatingWebhookConfiguration, trusted: &str) -> Option<Value> {
    let bundle = k8s_openapi::ByteString(trusted.as_bytes().to_vec());
    let webhooks: Vec<Value> = live
        .webhooks
        .iter()
        .flatten()
        .filter(|webhook| webhook.client_config.ca_bundle.as_ref() != Some(&bundle))
        .map(|webhook| json!({"name": webhook.name, "clientConfig": {"caBundle": bundle}}))
        .collect();
    (!webhooks.is_empty()).then(|| json!({"webhooks": webhooks}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_is_patched_only_where_it_differs() {
        let registration = |bundle: Option<&str>| -> MutatingWebhookConfiguration {
            let bundle = bundle.map(|text| k8s_openapi::ByteString(text.as_bytes().to_vec()));
            serde_json::from_value(json!({
                "metadata": {"name": "stator-operator"},
                "webhooks": [{
                    "name": "dax-sidecar.stator.dev",
                    "admissionReviewVersions": ["v1"],
                    "sideEffects": "None",
                    "clientConfig": {"caBundle": bundle},
                }],
            }))
            .unwrap()
        };
        assert_eq!(missing(&registration(Some("ca")), "ca"), None);
        for other in [None, Some("old")] {
            let patch = missing(&registration(other), "ca").unwrap();
            assert_eq!(
                patch,
                json!({"webhooks": [{
                    "name": "dax-sidecar.stator.dev",
                    "clientConfig": {"caBundle": "Y2E="},
                }]})
            );
        }
    }
}

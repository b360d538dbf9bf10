//! Keeps the Secret of an `AccessKey` in step with the keys of its user.

use k8s_openapi::api::core::v1::{Container, Pod, Secret};
use kube::{Resource as _, ResourceExt as _};

use super::{apply_failed, call_failed, problem};
use crate::{
    children::secrets::{KeyPair, REVISION_LABEL, access_key_secret, belongs_to},
    controller::Context,
    crd::{Reason, access::AccessKey},
    plan::{
        EventDraft, Health,
        access::{
            LiveKey,
            keys::{Consumer, Published, plan},
            wanted::user_entity,
        },
    },
    service::{IamService, iam::create_key},
};

/// Returns the id of the key in the Secret.
pub(super) async fn converge(
    object: &AccessKey,
    live: &[LiveKey],
    iam: &dyn IamService,
    context: &Context,
) -> Result<(Option<String>, Health), Health> {
    let (kubernetes, user) = (&context.kubernetes, user_entity(object));
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let secret =
        kubernetes.namespaced::<Secret>(&namespace).get_opt(&name).await.map_err(apply_failed)?;
    if secret.as_ref().is_some_and(|secret| !belongs_to(secret, object)) {
        return Err(problem(
            Reason::NameTaken,
            format!("Secret {name} exists already; rename this object"),
        ));
    }
    let published = secret.and_then(|secret| {
        let revision = secret.labels().get(REVISION_LABEL)?.parse().ok()?;
        Some(Published { id: KeyPair::from_secret(&secret)?.id, revision })
    });
    let mut consumers = Vec::new();
    if live.len() > 1 {
        let pods: Vec<Pod> = kubernetes.list(&namespace, None).await.map_err(apply_failed)?;
        consumers.extend(pods.iter().filter_map(|pod| consumer(pod, &name)));
    }
    let plan = plan(object, published.as_ref(), live, &consumers, context.now());
    let about = object.object_ref(&());
    for id in &plan.delete {
        iam.call(&user.call("DeleteAccessKey").with("AccessKeyId", id))
            .await
            .map_err(|error| call_failed(&error))?;
        kubernetes
            .publish(&about, &EventDraft::normal("KeyDeleted", format!("key {id} is deleted")))
            .await;
    }
    if !plan.issue {
        return Ok((published.map(|published| published.id), plan.health));
    }
    // A quota may refuse the Secret. Without this check, every reconcile would create a key and delete the last one.
    let blank = KeyPair { id: String::new(), secret: String::new() };
    kubernetes.dry_run(&access_key_secret(object, &blank)).await.map_err(apply_failed)?;
    let key = create_key(iam, &user).await.map_err(|error| call_failed(&error))?;
    kubernetes.converge(&access_key_secret(object, &key)).await.map_err(apply_failed)?;
    kubernetes
        .publish(
            &about,
            &EventDraft::normal("KeyIssued", format!("Secret {name} has key {}", key.id)),
        )
        .await;
    Ok((Some(key.id), plan.health))
}

/// The kubelet updates a mounted Secret, but never the environment of a running container.
fn consumer(pod: &Pod, secret: &str) -> Option<Consumer> {
    let reads = |container: &Container| {
        let whole = container
            .env_from
            .iter()
            .flatten()
            .filter_map(|from| Some(&from.secret_ref.as_ref()?.name));
        let single = container.env.iter().flatten().filter_map(|variable| {
            Some(&variable.value_from.as_ref()?.secret_key_ref.as_ref()?.name)
        });
        whole.chain(single).any(|name| name == secret)
    };
    let (spec, created) = (pod.spec.as_ref()?, pod.creation_timestamp()?.0);
    let has_ended = matches!(
        pod.status.as_ref().and_then(|status| status.phase.as_deref()),
        Some("Succeeded" | "Failed")
    );
    let mut containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    (!has_ended && containers.any(reads)).then(|| Consumer { pod: pod.name_any(), created })
}

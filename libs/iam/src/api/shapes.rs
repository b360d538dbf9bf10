//! Entities as the API returns them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::Directory;
use crate::document::Document;
use crate::entity::{Entity, EntityKind, Tags, Version};
use crate::time::iso;

pub(super) struct Shapes<'a> {
    directory: &'a Directory,
    /// By the ARN of the policy.
    usage: BTreeMap<&'a str, Usage>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) attachments: usize,
    pub(super) boundaries: usize,
}

impl<'a> Shapes<'a> {
    pub(super) fn new(directory: &'a Directory) -> Self {
        let mut usage = BTreeMap::<&str, Usage>::new();
        for entity in EntityKind::IDENTITIES.into_iter().flat_map(|kind| directory.all(kind)) {
            for arn in &entity.attached {
                usage.entry(arn).or_default().attachments += 1;
            }
            if let Some(arn) = &entity.boundary {
                usage.entry(arn).or_default().boundaries += 1;
            }
        }
        Self { directory, usage }
    }

    pub(super) fn usage(&self, policy: &Entity) -> Usage {
        self.usage.get(self.directory.arn(policy).as_str()).copied().unwrap_or_default()
    }

    /// The entity as List calls return it: without tags and permissions boundary, as in IAM.
    pub(super) fn summary(&self, entity: &Entity) -> Value {
        let common = merged(
            name_and_id(entity),
            json!({
                "Path": entity.path,
                "Arn": self.directory.arn(entity),
                "CreateDate": iso(entity.created),
                "Description": entity.description,
                "AssumeRolePolicyDocument": entity.trust.as_ref().map(Document::encoded),
                "MaxSessionDuration": entity.session_seconds_max,
            }),
        );
        let Some(newest) = entity.versions.last() else { return common };
        let usage = self.usage(entity);
        merged(
            common,
            json!({
                "DefaultVersionId": format!("v{}", entity.default_version),
                "AttachmentCount": usage.attachments,
                "PermissionsBoundaryUsageCount": usage.boundaries,
                "IsAttachable": true,
                "UpdateDate": iso(newest.created),
            }),
        )
    }

    /// The result of a Get or Create call.
    pub(super) fn result(&self, entity: &Entity) -> Value {
        json!({entity.kind.title(): self.full(entity)})
    }

    /// A member of GetAccountAuthorizationDetails.
    pub(super) fn detail(&self, entity: &Entity) -> Value {
        if entity.kind == EntityKind::Policy {
            let versions: Value =
                entity.versions.iter().rev().map(|each| version(entity, each, true)).collect();
            return merged(self.summary(entity), json!({"PolicyVersionList": versions}));
        }
        let inline: Value =
            entity.inline.iter().map(|(name, document)| inline(name, document)).collect();
        let groups =
            entity.group_ids.iter().filter_map(|id| self.directory.with_id(EntityKind::Group, id));
        let groups: Value = groups.map(|group| group.name.as_str()).collect();
        merged(
            self.full(entity),
            json!({
                format!("{}PolicyList", entity.kind.title()): inline,
                "AttachedManagedPolicies": entity.attached.iter().map(|arn| attached(arn)).collect::<Value>(),
                "GroupList": (entity.kind == EntityKind::User).then_some(groups),
                "InstanceProfileList": (entity.kind == EntityKind::Role).then(|| json!([])),
                "Description": null,
                "MaxSessionDuration": null,
            }),
        )
    }

    fn full(&self, entity: &Entity) -> Value {
        let boundary = entity
            .boundary
            .as_ref()
            .map(|arn| json!({"PermissionsBoundaryType": "Policy", "PermissionsBoundaryArn": arn}));
        let tags = (!entity.tags.is_empty()).then(|| tags(&entity.tags));
        merged(self.summary(entity), json!({"PermissionsBoundary": boundary, "Tags": tags}))
    }
}

impl Usage {
    /// `filter` is a `PolicyUsageFilter`.
    pub(super) fn is_used(self, filter: Option<&str>) -> bool {
        (self.attachments > 0 && filter != Some("PermissionsBoundary"))
            || (self.boundaries > 0 && filter != Some("PermissionsPolicy"))
    }
}

pub(super) fn name_and_id(entity: &Entity) -> Value {
    let title = entity.kind.title();
    json!({format!("{title}Name"): entity.name, format!("{title}Id"): entity.id})
}

pub(super) fn version(policy: &Entity, version: &Version, has_document: bool) -> Value {
    json!({
        "VersionId": format!("v{}", version.number),
        "IsDefaultVersion": version.number == policy.default_version,
        "CreateDate": iso(version.created),
        "Document": has_document.then(|| version.document.encoded()),
    })
}

pub(super) fn inline(name: &str, document: &Document) -> Value {
    json!({"PolicyName": name, "PolicyDocument": document.encoded()})
}

pub(super) fn attached(arn: &str) -> Value {
    json!({"PolicyName": arn.rsplit('/').next(), "PolicyArn": arn})
}

pub(super) fn tag(key: &str, value: &str) -> Value {
    json!({"Key": key, "Value": value})
}

pub(super) fn tags(tags: &Tags) -> Value {
    tags.iter().map(|(key, value)| tag(key, value)).collect()
}

pub(super) fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(first), Value::Object(second)) = (&mut first, second) {
        first.extend(second);
    }
    first
}

//! The resource and the condition keys of each call.

use stator_policy::KeyKind;

use super::operations::Target;
use super::{Run, entities, tags};
use crate::context::CallKeys;
use crate::entity::{Entity, EntityKind};
use crate::error::Result;
use crate::{Denied, Error};

impl Run<'_> {
    pub(super) fn authorize(&self) -> Result<()> {
        if self.invocation.caller.is_some_and(|caller| caller.is_administrator()) {
            return Ok(());
        }
        let (action, kind) = (self.operation.name.as_str(), self.kind());
        let arn = |path, name| {
            kind.arn(self.directory.account(), self.form.get(path).unwrap_or("/"), name)
        };
        match self.operation.target {
            Target::Sts => Ok(()),
            Target::Account => self.require(action, "*", None),
            Target::Listing => self.require(action, &arn("PathPrefix", ""), None),
            Target::New => {
                let arn = arn("Path", entities::new_name(self)?);
                self.require(action, &arn, None)?;
                if !self.form.members("Tags").is_empty() {
                    self.require(&format!("Tag{}", kind.title()), &arn, None)?;
                }
                Ok(())
            }
            Target::Existing => {
                let (reference, entity) = (self.reference()?, self.target().ok());
                if !EntityKind::IDENTITIES.contains(&kind) {
                    return self.require(action, reference, entity);
                }
                // Policies see the stored ARN. The denial reveals neither its path nor that it exists.
                let arn = entity
                    .map_or_else(|| arn("Path", reference), |entity| self.directory.arn(entity));
                self.require_as(action, &arn, entity, format!("{} {reference}", kind.word()))
            }
            Target::Principal => {
                let own = self.caller()?.profile.principal_arn();
                let arn = self.form.get("PolicySourceArn").unwrap_or(own);
                let action =
                    if action == "ExplainAccess" { "SimulatePrincipalPolicy" } else { action };
                self.require(action, arn, self.directory.identity(arn))
            }
        }
    }

    pub(super) fn require(&self, action: &str, arn: &str, entity: Option<&Entity>) -> Result<()> {
        self.require_as(action, arn, entity, arn.to_owned())
    }

    /// A denial names `resource` in place of the ARN.
    fn require_as(
        &self,
        action: &str,
        arn: &str,
        entity: Option<&Entity>,
        resource: String,
    ) -> Result<()> {
        let (action, keys) = (format!("iam:{action}"), self.keys(entity)?);
        self.caller()?
            .authorize(&action, arn, None, self.invocation.circumstances, &keys)
            .map_err(|denied| Error::from(Denied { resource, ..denied }))
    }

    /// Validation has refused the parameters that the call does not take, so a client cannot add a key.
    pub(super) fn keys(&self, entity: Option<&Entity>) -> Result<CallKeys> {
        let (form, mut keys) = (self.form, CallKeys::default());
        let requested = tags::requested(form)?;
        keys.add_tags(KeyKind::RequestTag, &requested);
        let named: Vec<_> =
            requested.keys().map(String::as_str).chain(form.list("TagKeys")).collect();
        keys.add(KeyKind::TagKeys, named.iter().copied());
        if let Some(entity) = entity {
            keys.add_tags(KeyKind::ResourceTag, &entity.tags);
            keys.add_tags(KeyKind::IamResourceTag, &entity.tags);
            // A key in another case replaces or removes the stored tag, so policies see that spelling too.
            let stored = entity.tags.keys().map(String::as_str);
            keys.add(
                KeyKind::TagKeys,
                stored.filter(|key| named.iter().any(|name| tags::is_same_key(key, name))),
            );
        }
        if self.operation.target == Target::Sts {
            keys.add(KeyKind::ExternalId, form.get("ExternalId"));
            keys.add(KeyKind::RoleSessionName, form.get("RoleSessionName"));
            keys.add(KeyKind::TransitiveTagKeys, form.list("TransitiveTagKeys"));
        } else if self.kind() != EntityKind::Policy {
            keys.add(KeyKind::PolicyArn, form.get("PolicyArn"));
            keys.add(
                KeyKind::PermissionsBoundary,
                form.get("PermissionsBoundary").or_else(|| entity?.boundary.as_deref()),
            );
        }
        Ok(keys)
    }
}

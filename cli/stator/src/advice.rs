//! What to try after a call has failed.

use stator_client::{CallError, Outage};
use stator_model::error::ErrorCode;

use crate::config::{Command, MigrateCommand, TriggerCommand};
use crate::output::shell_word;

/// The next step for a person, if the error does not name it.
#[must_use]
pub(crate) fn advice(error: &CallError, is_on_kubernetes: bool) -> Option<&'static str> {
    let refused = match error {
        CallError::Refused(refused) => refused,
        CallError::Declined(_) => return None,
        CallError::Unreachable { outage: Outage::UnknownCa, .. } => {
            return Some(if is_on_kubernetes {
                "no trusted CA signed the pod's certificate. Check ca.crt of the cluster's TLS Secret, \
                 or --ca-file if you may not read that Secret"
            } else {
                "no trusted CA signed the server's certificate. --ca-file or AWS_CA_BUNDLE \
                 must name the ca.crt of this cluster"
            });
        }
        CallError::Unreachable { .. } | CallError::NotServed { .. } if is_on_kubernetes => {
            return Some("`kubectl stator status` shows the state of the pods");
        }
        CallError::Unreachable { outage: Outage::Certificate, .. } => {
            return Some(
                "the certificate must name the host of the URL, and be valid by this machine's clock",
            );
        }
        CallError::Unreachable { outage: Outage::Tls, .. } => {
            return Some("if the port has no TLS, write http://");
        }
        CallError::Unreachable { outage: Outage::Closed | Outage::NoAnswer, .. } => {
            return Some(
                "something listens there. Check http:// or https://, and the port: the DynamoDB API \
                 is usually at 8000, and the RPC port 7000 serves only other nodes. \
                 If the node has just stopped, the command may still have taken effect",
            );
        }
        CallError::Unreachable { outage: Outage::NoConnection, .. } => {
            return Some(
                "name a running node with --endpoint URL, or use --namespace for a cluster on Kubernetes. \
                 In a cluster, ask another node. For local use, start one with `storage-node dev`",
            );
        }
        CallError::NotServed { path, .. } if path == "/" => {
            return Some("--endpoint has to name the DynamoDB API, which is usually at port 8000");
        }
        CallError::NotServed { .. } => {
            return Some(
                "this command needs the admin API of a storage node. `storage-node serve` has it \
                 at a port of its own: add --admin http://HOST:7001, or the URL of `storage-node dev`",
            );
        }
    };
    let says = |words: &str| refused.message.as_deref().is_some_and(|text| text.contains(words));
    Some(match refused.code {
        _ if says("the cache's own signature") => return None,
        ErrorCode::InvalidSignatureException if says("valid region") => {
            "name the Region of the cluster with --region"
        }
        ErrorCode::InvalidSignatureException if says("correct service") => {
            "this port serves only one of the two APIs. Name the DynamoDB API with \
             --endpoint http://HOST:8000, and the admin API with --admin http://HOST:7001"
        }
        ErrorCode::InvalidSignatureException if says("Signature expired") || says("not yet") => {
            "the clocks of this machine and of the server differ: synchronize them"
        }
        ErrorCode::InvalidSignatureException | ErrorCode::UnrecognizedClientException => {
            if is_on_kubernetes {
                "the nodes do not know this key. They need up to two minutes to see a changed Secret"
            } else {
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key of this endpoint, \
                 or name a --profile with such a key"
            }
        }
        ErrorCode::AccessDeniedException if says("perform: dynamodb:DescribeTable ") => {
            "`scan` and `sql` work without dynamodb:DescribeTable"
        }
        ErrorCode::AccessDeniedException if says("sts:AssumeRoleWithWebIdentity") => {
            "the role in AWS_ROLE_ARN must exist, and trust the issuer, subject and audience of the token"
        }
        ErrorCode::InternalServerError | ErrorCode::ServiceUnavailable => {
            "the command `status` shows what is wrong with the cluster"
        }
        _ => return None,
    })
}

/// Returns the advice for a worker that lacks a permission, so that a user need not find each by a failed start.
pub(crate) fn worker_permissions(command: &Command) -> Option<&'static str> {
    match command {
        Command::Trigger(TriggerCommand::Run(_)) => Some(
            "a worker needs DescribeTable on the table; DescribeStream, GetShardIterator and GetRecords on its stream; \
             and DescribeTable, GetItem, PutItem, DeleteItem and Query on the state table, with CreateTable while that is missing",
        ),
        Command::Migrate(MigrateCommand::Run(_)) => Some(
            "the manual's page Permissions lists what a worker needs at the source and at the target",
        ),
        _ => None,
    }
}

/// The command that explains a denial by policies.
pub(crate) fn denial_advice(error: &CallError, is_on_kubernetes: bool) -> Option<String> {
    let text = error.has_code(ErrorCode::AccessDeniedException).then(|| error.to_string())?;
    let after = |label| text.split_once(label)?.1.split(' ').next();
    let (principal, action) = (after("User: ")?, after(" to perform: ")?);
    if matches!(action, "iam:SimulatePrincipalPolicy" | "iam:GetRole") {
        return Some(
            "ask an administrator to run this command, with your ARN as --principal".to_owned(),
        );
    }
    let [principal, action, resource] =
        [principal, action, after(" on resource: ")?].map(shell_word);
    let program = if is_on_kubernetes { "kubectl stator" } else { "stator" };
    Some(format!(
        "on a Stator cluster, an administrator can see why:\n  \
         {program} access explain --principal {principal} --action {action} --resource {resource}"
    ))
}

#[cfg(test)]
mod tests {
    use stator_kit::sigv4::wrong_region;
    use stator_model::error::ApiError;

    use super::*;

    #[test]
    fn a_refused_signature_leads_to_the_flag_that_mends_it() {
        let check = |message: &str, flag| {
            let error = ApiError::new(ErrorCode::InvalidSignatureException, message);
            let advice = advice(&CallError::Refused(error), false).unwrap();
            assert!(advice.contains(flag), "{advice}");
        };
        check(wrong_region("eu-west-1").message(), "--region");
        check("Credential should be scoped to correct service: 'stator-admin'. ", "--admin");
        check("The request signature we calculated does not match", "AWS_SECRET_ACCESS_KEY");
    }

    #[test]
    fn an_error_that_explains_itself_gets_no_advice() {
        assert_eq!(advice(&CallError::Refused(ApiError::validation("too long")), false), None);
    }
}

//! Creates the IAM users that benchmarks sign with.

use anyhow::{Context as _, Result};
use serde_json::json;
use stator_tests::client::{Client, Key};

/// Nine policies are for other tables. The last one grants the measured table, with a condition on the partition key.
pub(crate) async fn user_with_ten_policies(admin: &Client) -> Result<Key> {
    let user = ("UserName", "bench");
    admin.iam(&[("Action", "CreateUser"), user]).await?;
    for number in 0..10 {
        let table = if number == 9 { "bench".to_owned() } else { format!("other-{number}") };
        let policy = json!({"Version": "2012-10-17", "Statement": {
            "Effect": "Allow",
            "Action": ["dynamodb:CreateTable", "dynamodb:GetItem", "dynamodb:PutItem", "dynamodb:Query"],
            "Resource": format!("arn:aws:dynamodb:*:*:table/{table}"),
            "Condition": {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": ["key-*", "ten"]}},
        }});
        let (name, policy) = (format!("policy-{number}"), policy.to_string());
        let created = admin
            .iam(&[("Action", "CreatePolicy"), ("PolicyName", &name), ("PolicyDocument", &policy)])
            .await?;
        admin
            .iam(&[("Action", "AttachUserPolicy"), user, ("PolicyArn", &element(&created, "Arn")?)])
            .await?;
    }
    create_key(admin, "bench").await
}

/// Creates an access key of an IAM user.
pub(crate) async fn create_key(admin: &Client, user: &str) -> Result<Key> {
    let key = admin.iam(&[("Action", "CreateAccessKey"), ("UserName", user)]).await?;
    Ok(Key { id: element(&key, "AccessKeyId")?, secret: element(&key, "SecretAccessKey")? })
}

fn element(xml: &str, name: &str) -> Result<String> {
    let text = xml.split(&format!("<{name}>")).nth(1).and_then(|rest| rest.split('<').next());
    text.map(str::to_owned).with_context(|| format!("the answer has no {name}"))
}

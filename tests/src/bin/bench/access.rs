//! The cost of ten policies and encryption. The two sides take turns, so each ratio compares adjacent periods.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use stator_tests::client::{Client, Key};
use stator_tests::load::Load;
use tokio::runtime::Runtime;

use crate::servers::Servers;
use crate::{CONNECTIONS_MAX, Row, median, prepare, rows};

/// Ends the label of a deployment with policies and encryption.
pub(crate) const GUARDED: &str = ", guarded";

pub(crate) fn run(
    runtime: &Runtime,
    bin: &Path,
    (rounds, duration): (usize, Duration),
) -> Result<()> {
    println!(
        "| operation | plain, requests/s | guarded, requests/s | median ratio |\n|---|---|---|---|"
    );
    for nodes in [1, 3] {
        let folder = tempfile::tempdir()?;
        let servers = runtime.block_on(Servers::start_guarded(bin, folder.path(), nodes))?;
        runtime.block_on(prepare(&servers))?;
        let busy = rows(&servers).into_iter().filter(|row| row.connections == CONNECTIONS_MAX);
        let (guarded, plain): (Vec<_>, Vec<_>) = busy.partition(|row| row.name.ends_with(GUARDED));
        for (mut plain, mut guarded) in plain.into_iter().zip(guarded) {
            for round in 0..rounds {
                let mut sides = [&mut plain, &mut guarded];
                sides.rotate_left(round % 2);
                sides.into_iter().try_for_each(|row| measure(row, duration))?;
            }
            let ratio = median(
                plain
                    .rounds
                    .iter()
                    .zip(&guarded.rounds)
                    .map(|(plain, guarded)| guarded.rate / plain.rate),
            );
            println!(
                "| {} | {:.0} | {:.0} | {ratio:.2} |",
                plain.name,
                plain.rate(),
                guarded.rate()
            );
        }
    }
    Ok(())
}

pub(crate) fn measure(row: &mut Row, duration: Duration) -> Result<()> {
    let Row { address, parser, connections, .. } = *row;
    let measured = Load {
        address,
        opening: (row.opening)(),
        requests: (row.requests)()?,
        parser,
        connections,
        duration,
    }
    .run()?;
    ensure!(measured.failures == 0, "{}: {:?}", row.name, measured.first_failure);
    row.rounds.push(measured);
    Ok(())
}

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

//! Prints the time of a decision with ten policies of three statements. Only the last policy allows the request.

#![expect(clippy::print_stdout, clippy::disallowed_types, reason = "it prints real time")]

use std::error::Error;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use serde_json::json;
use stator_policy::{ContextValues, Kind, Policies, Policy, Request};

const ROUNDS: usize = 501;
const DECISIONS_PER_ROUND: u32 = 500;

fn document(number: usize) -> String {
    let table = format!("arn:aws:dynamodb:*:111111111111:table/orders-{number}");
    json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": ["dynamodb:Describe*", "dynamodb:List*"], "Resource": "*"},
        {"Effect": "Deny", "Action": "dynamodb:DeleteTable", "Resource": table},
        {
            "Effect": "Allow",
            "Action": ["dynamodb:Query", "dynamodb:PutItem", "dynamodb:GetItem"],
            "Resource": [table, format!("{table}/index/*")],
            "Condition": {
                "ForAllValues:StringLike": {"dynamodb:LeadingKeys": "${aws:PrincipalTag/tenant}#*"},
                "IpAddress": {"aws:SourceIp": "192.0.2.0/24"},
            },
        },
    ]})
    .to_string()
}

fn main() -> Result<(), Box<dyn Error>> {
    let identity =
        (0..10).map(|number| Policy::parse(&document(number), Kind::Identity).map(Arc::new));
    let identity = identity.collect::<Result<Vec<_>, _>>()?;
    let policies = Policies { identity: &identity, ..Policies::default() };
    let principal = "arn:aws:sts::111111111111:assumed-role/shop/pod".parse()?;
    let table = "arn:aws:dynamodb:us-east-1:111111111111:table/orders-9";
    let mut context = ContextValues::default();
    context.add("aws:PrincipalTag/tenant".parse()?, "blue")?;
    context.add("aws:SourceIp".parse()?, "192.0.2.7")?;
    context.add("dynamodb:LeadingKeys".parse()?, "blue#17")?;
    let mut times = [0; ROUNDS];
    for time in &mut times {
        let start = Instant::now();
        for _ in 0..DECISIONS_PER_ROUND {
            let request = Request::new(
                &principal,
                black_box("dynamodb:GetItem"),
                black_box(table),
                &context,
            )?;
            assert!(black_box(&policies).decide(&request).is_allowed());
        }
        *time = (start.elapsed() / DECISIONS_PER_ROUND).as_nanos();
    }
    times.sort_unstable();
    println!("ns per decision: median round {}, fastest round {}", times[ROUNDS / 2], times[0]);
    Ok(())
}

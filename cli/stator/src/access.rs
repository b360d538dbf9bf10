//! `stator access`: explains a decision by policy files or by the cluster, and sets the keys of identity providers.

mod cluster;
mod file;
mod report;

use std::process::ExitCode;

use anyhow::Result;
use jiff::Timestamp;
use serde_json::{Value, json};
use stator_client::Client;
use stator_iam::report::Report;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_policy::{
    ContextValues, Key, KeyKind, Kind, Layer, Policies, Principal, Request, StatementId,
};

use crate::config::{AccessCommand, Connection, ExplainOptions, Output};
use crate::exit_code::{NO, WRONG_FLAGS};
use crate::output::{print, print_json, say};

/// `--context` is kubectl's flag, and easy to mistake for `--context-key`.
pub(crate) fn warn_of_context(connection: &Connection) {
    if connection.kubernetes.context.is_some() {
        say(
            "warning: --context names a kubeconfig context and has no effect here; condition keys take --context-key",
        );
    }
}

pub(crate) async fn run(client: &Client, command: &AccessCommand) -> Result<ExitCode> {
    match command {
        AccessCommand::Explain(options) => {
            show(cluster::explain(client, options).await?, options).await
        }
        AccessCommand::SetKeys(options) => {
            cluster::set_keys(client, options).await.map(|()| ExitCode::SUCCESS)
        }
    }
}

pub(crate) async fn explain_files(options: &ExplainOptions) -> Result<ExitCode> {
    let ExplainOptions { principal, action, resource, context_key, files, .. } = options;
    let arn = principal.as_deref().unwrap_or_default();
    let principal: Principal = arn.parse()?;
    let mut context = ContextValues::default();
    let request = fill(&mut context, context_key)
        .and_then(|()| Ok(Request::new(&principal, action, resource, &context)?));
    let request = match request {
        Ok(request) => request,
        Err(error) => {
            say(&format!("error: {error}"));
            return Ok(ExitCode::from(WRONG_FLAGS));
        }
    };
    let identity = file::read_all(&files.identity_policy, Kind::Identity)?;
    let boundary = file::read_all(files.boundary_policy.as_slice(), Kind::Boundary)?;
    let session = file::read_all(&files.session_policy, Kind::Session)?;
    let mut resource = file::read_all(files.resource_policy.as_slice(), Kind::Resource)?;
    resource.extend(file::read_all(files.trust_policy.as_slice(), Kind::Trust)?);
    for (key, _) in context_key {
        let all = [&identity, &boundary, &session, &resource].into_iter().flatten();
        if key.kind() == KeyKind::Foreign
            && !all.flat_map(|policy| policy.keys()).any(|used| used == key)
        {
            say(&format!("warning: the condition key {key} is unknown, and no policy uses it"));
        }
    }
    let policies = Policies {
        identity: &identity,
        boundary: boundary.first(),
        session: (!session.is_empty()).then_some(&session),
        resource: resource.first(),
    };
    let name = |id: StatementId| {
        let file = match id.layer {
            Layer::Identity => files.identity_policy.get(id.policy),
            Layer::Resource => files.resource_policy.iter().chain(&files.trust_policy).next(),
            Layer::Boundary => files.boundary_policy.as_ref(),
            Layer::Session => files.session_policy.get(id.policy),
        };
        file.map(|file| file.display().to_string()).unwrap_or_default()
    };
    let report = Report::new(arn, action, &options.resource, &policies.explain(&request), &name);
    show(report, options).await
}

async fn show(report: Report, options: &ExplainOptions) -> Result<ExitCode> {
    match (options.output, options.files.is_empty()) {
        (Output::Table, true) => print(&report::text(&report, "POLICY")).await?,
        (Output::Table, false) => print(&report::text(&report, "FILE")).await?,
        (Output::Json, true) => print_json(&report).await?,
        (Output::Json, false) => {
            let mut json = json!(report);
            add_files(&mut json);
            print_json(&json).await?;
        }
    }
    Ok(if report.decision == "allowed" { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}

/// Offline, each statement also names its policy as `file`.
fn add_files(json: &mut Value) {
    match json {
        Value::Array(elements) => elements.iter_mut().for_each(add_files),
        Value::Object(members) => match members.get("policy").cloned() {
            Some(policy) => members.extend([("file".to_owned(), policy)]),
            None => members.values_mut().for_each(add_files),
        },
        _ => {}
    }
}

/// Adds the given keys, and the present time unless they name another.
fn fill(context: &mut ContextValues, given: &[(Key, String)]) -> Result<()> {
    for (key, value) in given {
        context.add(key.clone(), value)?;
    }
    if !given.iter().any(|(key, _)| matches!(key.kind(), KeyKind::CurrentTime | KeyKind::EpochTime))
    {
        let now = Timestamp::try_from(SystemWallClock.now())?;
        context.add("aws:CurrentTime".parse()?, &format!("{now:.0}"))?;
        context.add("aws:EpochTime".parse()?, &now.as_second().to_string())?;
    }
    Ok(())
}

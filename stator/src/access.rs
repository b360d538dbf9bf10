//! `stator access explain`: evaluates policy files. It calls no cluster.

mod file;
mod report;

use std::process::ExitCode;

use anyhow::Result;
use jiff::Timestamp;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_policy::{ContextValues, Key, KeyKind, Kind, Policies, Request};

use self::report::Report;
use crate::config::{AccessCommand, Connection, ExplainOptions, Output};
use crate::output::{print, print_json, say};
use crate::run::{NO, WRONG_FLAGS};

/// `--context` is kubectl's flag, and easy to mistake for `--context-key`.
pub(crate) fn warn_of_context(connection: &Connection) {
    if connection.kubernetes.context.is_some() {
        say(
            "warning: --context names a kubeconfig context and has no effect here; condition keys take --context-key",
        );
    }
}

pub(crate) async fn run(command: &AccessCommand) -> Result<ExitCode> {
    let AccessCommand::Explain(options) = command;
    let ExplainOptions { principal, action, resource, context_key, files, output } = options;
    let mut context = ContextValues::default();
    let request = fill(&mut context, context_key)
        .and_then(|()| Ok(Request::new(principal, action, resource, &context)?));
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
    let explanation = policies.explain(&request);
    let report = Report::new(&explanation, options);
    match output {
        Output::Table => print(&report.text()).await?,
        Output::Json => print_json(&report).await?,
    }
    Ok(if explanation.decision.is_allowed() { ExitCode::SUCCESS } else { ExitCode::from(NO) })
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

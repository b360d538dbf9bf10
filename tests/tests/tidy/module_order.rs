//! The order of the modules within a crate. Between crates, the manifests keep the order.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

/// The modules of the replication crate, from the bottom up. Each may use those before it.
const REPLICATION: &str = "planted ticker work levels rpc ids entry metrics blocking runtime gate check_quorum state snapshot raft log \
    peers::wire peers::prober resources state::sweep state_machine read_lease peers group node";

const CLI: &str = "cli/stator/src";

/// The crates whose top-level modules still form cycles. The test fails for a listed crate without one, so the list only shrinks.
const WITH_CYCLES: &str = "cli/gateway dax-proxy dax-proxy/cluster dax-proxy/upstream libs/exchange libs/iam libs/kit libs/model \
    libs/object-store libs/policy operator/plan storage-node/api storage-node/group storage-node/harness storage-node/keys \
    storage-node/replication storage-node/rooms/archive storage-node/rooms/backups storage-node/rooms/global \
    storage-node/rooms/indexes storage-node/rooms/items storage-node/rooms/tables storage-node/rpc storage-node/table \
    tests/workloads tools/xtask";

/// Returns each module in `folder` with each path of the crate that it names.
fn uses(folder: &str) -> Vec<(String, String)> {
    static SOURCES: LazyLock<Vec<PathBuf>> = LazyLock::new(|| super::files(".rs"));
    let source = super::root().join(folder);
    let mut uses = Vec::new();
    for file in &*SOURCES {
        let Ok(path) = file.strip_prefix(&source) else { continue };
        let module = path.with_extension("").display().to_string().replace('/', "::");
        if ["lib", "main"].contains(&&*module) || module.split("::").any(is_for_tests) {
            continue;
        }
        let named = names(&fs::read_to_string(file).unwrap(), &module);
        uses.extend(named.into_iter().map(|name| (module.clone(), name)));
    }
    uses
}

fn is_for_tests(module: &str) -> bool {
    module.ends_with("tests") || module.ends_with("_test") || module == "testing"
}

/// Returns each use of a module that `rank` puts above its user, and the number of paths that were read.
fn upward_uses(folder: &str, rank: impl Fn(&str) -> usize) -> (Vec<String>, usize) {
    let uses = uses(folder);
    let above = uses.iter().filter(|(module, name)| rank(name) > rank(module));
    (above.map(|(module, name)| format!("{module} uses {name}")).collect(), uses.len())
}

/// Returns which top-level module in `folder` uses which other one. A module includes those inside it.
fn edges(folder: &str) -> BTreeSet<(String, String)> {
    let top = |path: &str| path.split("::").next().unwrap_or(path).to_owned();
    let mut edges: BTreeSet<_> =
        uses(folder).iter().map(|(module, name)| (top(module), top(name))).collect();
    edges.retain(|(user, used)| user != used);
    edges
}

/// Returns the edges that lie on a cycle, or between two cycles.
fn cyclic(mut edges: BTreeSet<(String, String)>) -> BTreeSet<(String, String)> {
    loop {
        let before = edges.clone();
        edges.retain(|(user, used)| {
            before.iter().any(|(_, to)| to == user) && before.iter().any(|(from, _)| from == used)
        });
        if edges == before {
            return edges;
        }
    }
}

#[test]
fn replication_has_no_circle() {
    let rank = |path: &str| {
        let listed =
            REPLICATION.split_whitespace().enumerate().filter(|(_, module)| is_in(path, module));
        let position = listed.max_by_key(|(_, module)| module.len()).map(|(position, _)| position);
        // An item of the crate's root is a re-export.
        let is_reexport = path.starts_with(char::is_uppercase);
        position
            .or_else(|| is_reexport.then_some(0))
            .unwrap_or_else(|| panic!("{path} is not listed"))
    };
    let (problems, paths) = upward_uses("storage-node/replication/src", rank);
    assert!(paths > 300, "only {paths} paths: the sources are not read");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Rows and messages are data whose bytes are frozen. The catalog that is built from rows lies above both.
#[test]
fn rows_know_no_message_and_neither_knows_the_catalog() {
    let rank =
        |path: &str| ["rows", "message"].iter().position(|module| is_in(path, module)).unwrap_or(2);
    let (problems, paths) = upward_uses("storage-node/catalog/src", rank);
    assert!(paths > 100, "only {paths} paths: the sources are not read");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn the_modules_of_a_crate_form_no_cycle() {
    assert!(edges(CLI).len() > 100, "the sources are not read");
    let mut problems = Vec::new();
    for manifest in super::files("Cargo.toml") {
        let folder = manifest.parent().unwrap().strip_prefix(super::root()).unwrap();
        let folder = folder.display().to_string();
        let cycles = cyclic(edges(&format!("{folder}/src")));
        match (cycles.is_empty(), WITH_CYCLES.split_whitespace().any(|it| it == folder)) {
            (false, false) => problems.push(format!("{folder} has cycles: {cycles:?}")),
            (true, true) => problems.push(format!("{folder} has no cycle: take it off the list")),
            _ => {}
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// The head comment of a command's module begins with the command. What commands share has a module of its own.
#[test]
fn only_run_uses_the_commands_of_the_cli() {
    let is_command = |module: &str| {
        let file = super::root().join(CLI).join(module).with_extension("rs");
        fs::read_to_string(file).unwrap().starts_with("//! `stator ")
    };
    let (of_run, others): (Vec<_>, Vec<_>) = edges(CLI)
        .into_iter()
        .filter(|(_, used)| is_command(used))
        .partition(|(user, _)| user == "run");
    assert!(of_run.len() > 15, "only {} commands: they are not recognised", of_run.len());
    assert!(others.is_empty(), "these modules use a command: {others:?}");
}

#[test]
fn every_form_of_a_path_is_read() {
    let check =
        |source: &str, expected: &[&str]| assert_eq!(names(source, "group::guard"), expected);
    check(
        "use crate::{log::Entry, peers::{self, Peer as P}};",
        &["log::Entry", "peers", "peers::Peer"],
    );
    check("use super::super::node::start;", &["node::start"]);
    check("let x = super::state::y();", &["group::state::y"]);
    check("// crate::node::Node\nmod tests { use crate::node::Node; }", &[]);
}

fn is_in(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// All paths of the crate that the code of a module names, without those in its tests.
fn names(source: &str, module: &str) -> Vec<String> {
    let code = source.split("mod tests {").next().unwrap_or_default();
    let code: Vec<&str> = code.lines().filter_map(|line| line.split("//").next()).collect();
    let code = code.join("\n");
    let mut paths = Vec::new();
    let mut rest = code.as_str();
    let starts = ["crate::", "super::", "self::"];
    while let Some(at) = starts.iter().filter_map(|start| rest.find(start)).min() {
        let (before, found) = rest.split_at(at);
        let is_start = !before.ends_with(|c: char| c.is_alphanumeric() || "_:$".contains(c));
        rest = if is_start { read(found, "", &mut paths) } else { found.split_at(1).1 };
    }
    paths.iter().map(|path| resolve(path, module)).collect()
}

/// Reads the path at the beginning of `text`, with every branch of a `use` tree. Returns the text behind it.
fn read<'a>(text: &'a str, before: &str, paths: &mut Vec<String>) -> &'a str {
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    let path = match (before, name) {
        ("", name) => name.to_owned(),
        (before, "self" | "") => before.to_owned(),
        (before, name) => format!("{before}::{name}"),
    };
    let Some(next) = rest.strip_prefix("::") else {
        paths.push(path);
        return rest;
    };
    let Some(mut branches) = next.strip_prefix('{') else {
        return read(next, &path, paths);
    };
    loop {
        branches = branches.trim_start_matches([',', ' ', '\n']);
        if let Some(behind) = branches.strip_prefix('}') {
            return behind;
        }
        let behind = read(branches, &path, paths);
        // An alias may follow.
        let end = behind.find([',', '}']).unwrap_or(behind.len());
        branches = behind.split_at(end).1;
        if branches.is_empty() {
            return branches;
        }
    }
}

/// A path as seen from the crate.
fn resolve(path: &str, module: &str) -> String {
    let mut base: Vec<&str> = module.split("::").collect();
    let mut rest = path;
    if let Some(path) = path.strip_prefix("crate::") {
        return path.to_owned();
    }
    loop {
        if let Some(path) = rest.strip_prefix("super::") {
            base.pop();
            rest = path;
        } else if let Some(path) = rest.strip_prefix("self::") {
            rest = path;
        } else {
            base.push(rest);
            return base.join("::");
        }
    }
}

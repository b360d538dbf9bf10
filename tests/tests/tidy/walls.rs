//! The walls of the storage node: which of its modules may name which others, as `ARCHITECTURE.md` draws them.

use std::fs;

/// The layers, and what each may use of the others. Modules that are not listed here serve everybody.
/// Manifests keep the walls between the layers that are crates.
const LAYERS: &[(&str, &str)] = &[
    ("engine", ""),
    ("rpc", ""),
    ("throttle", ""),
    ("replication", ""),
    ("table", ""),
    ("backup_files", ""),
    ("identity", "rpc replication::NodeId"),
    ("cluster", "engine rpc throttle replication table backup_files identity"),
    ("api", "table identity cluster"),
];

/// The modules of `cluster` below the rooms, and what each may use of the others. The first four hold data only.
const BASE: &[(&str, &str)] = &[
    ("options", ""),
    ("faults", ""),
    ("catalog::rows", ""),
    ("message", "catalog::rows"),
    ("catalog", "catalog::rows message"),
    ("group", "faults catalog::rows message catalog"),
    ("core", "catalog::rows message catalog group"),
];

/// The rooms, and what each may use beside [`BASE`]. Only `database` may use all of them.
const ROOMS: &[(&str, &str)] = &[
    ("identities", ""),
    ("throughput", ""),
    ("usage", ""),
    ("items", "throughput"),
    ("transactions", "throughput items"),
    ("streams", ""),
    ("archive", ""),
    ("tables", "streams archive::store_state"),
    ("expiry", "items tables"),
    ("auto_scaling", "tables"),
    ("indexes", "throughput tables"),
    ("global", "throughput streams tables auto_scaling"),
    ("backups", "identities items archive tables"),
    ("reshape", "throughput transactions streams tables backups"),
    ("sizes", "reshape"),
    ("membership", "reshape"),
    ("formats", "membership"),
    ("health", ""),
    ("scrub", "membership health"),
    ("rollback", "health scrub"),
    ("encryption", "tables"),
    (
        "control",
        "encryption identities archive tables expiry auto_scaling backups membership global",
    ),
    ("status", "archive indexes backups membership health scrub rollback"),
];

const CORE_FIELDS_MAX: usize = 15;

/// The modules of the replication crate, from the bottom up. Each may use those before it.
const REPLICATION: &str = "ticker rpc ids entry directory command metrics blocking runtime gate state snapshot raft log \
    peers::wire peers::prober resources state_machine read_lease peers group node testing";

/// Names that only these modules may use.
const OWNED: &[(&str, &str)] = &[
    // Every write goes through the leader's checks.
    ("replication::LogCommand", "cluster::group::leader"),
];

#[test]
fn no_module_reaches_through_a_wall() {
    let source = super::root().join("storage-node/src");
    let mut problems = Vec::new();
    let mut paths = 0;
    for file in super::files(".rs") {
        let Ok(path) = file.strip_prefix(&source) else { continue };
        let path = path.with_extension("").display().to_string();
        let is_test = path.ends_with("tests") || path.contains("/tests/");
        let is_harness = ["cluster/testing", "cluster/reshape/testing"].contains(&&*path)
            || path.starts_with("cluster/testing/");
        if is_test || is_harness {
            continue;
        }
        let named = names(&fs::read_to_string(&file).unwrap(), &path.replace('/', "::"));
        paths += named.len();
        let module = path.replace('/', "::");
        problems.extend(named.iter().filter_map(|name| problem(&module, name)));
    }
    assert!(paths > 1_000, "only {paths} paths: the sources are not read");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Paths do not show calls of methods. So only its own folder may give a type methods, and with them access to its state.
#[test]
fn the_core_is_small_and_each_room_has_its_methods_in_its_folder() {
    let source = super::root().join("storage-node/src/cluster");
    let head = |folder: &str| fs::read_to_string(source.join(folder).with_extension("rs")).unwrap();
    let core = head("core");
    let fields = core
        .lines()
        .skip_while(|line| *line != "pub struct Cluster {")
        .skip(1)
        .take_while(|line| *line != "}");
    let fields = fields.filter(|line| !line.trim_start().starts_with("//")).count();
    assert!((1..=CORE_FIELDS_MAX).contains(&fields), "`Cluster` has {fields} fields");

    let files =
        super::files(".rs").into_iter().filter(|file| file.starts_with(source.parent().unwrap()));
    let files: Vec<_> =
        files.map(|file| (fs::read_to_string(&file).unwrap(), file.with_extension(""))).collect();
    for folder in ROOMS.iter().map(|(room, _)| *room).chain(["core", "database"]) {
        let head = head(folder);
        let types: Vec<_> = head
            .lines()
            .filter_map(|line| Some(line.strip_prefix("pub")?.split_once(" struct ")?.1))
            .collect();
        assert!(!types.is_empty(), "{folder} has no type");
        for block in types.iter().map(|rest| format!("\nimpl {rest}")) {
            for (_, file) in files.iter().filter(|(text, _)| text.contains(&block)) {
                assert!(file.starts_with(source.join(folder)), "{} has{block}", file.display());
            }
        }
    }
}

#[test]
fn rows_and_messages_have_no_bare_ids() {
    let ids = "group group_id coordinator node_id voters partition_id storage_id table_id request_id epoch job loading";
    let source = super::root().join("storage-node/src/cluster");
    let mut fields = 0;
    for file in super::files(".rs") {
        if !["message", "catalog/rows"]
            .iter()
            .any(|folder| file.with_extension("").starts_with(source.join(folder)))
        {
            continue;
        }
        for line in fs::read_to_string(&file).unwrap().lines() {
            let Some((name, kind)) = line.trim().trim_start_matches("pub ").split_once(": ") else {
                continue;
            };
            if ids.split(' ').any(|id| id == name) {
                fields += 1;
                let is_bare = ["u32", "u64", "u128"].iter().any(|number| kind.contains(number));
                assert!(!is_bare, "{}: {line}", file.display());
            }
        }
    }
    assert!(fields > 40, "only {fields} ids: the sources are not read");
}

#[test]
fn replication_has_no_circle() {
    let source = super::root().join("storage-node/replication/src");
    let rank = |path: &str| REPLICATION.split_whitespace().position(|module| is_in(path, module));
    let (mut problems, mut paths) = (Vec::new(), 0);
    for file in super::files(".rs") {
        let Ok(path) = file.strip_prefix(&source) else { continue };
        let module = path.with_extension("").display().to_string().replace('/', "::");
        if module == "lib" || module.contains("::tests") {
            continue;
        }
        assert!(rank(&module).is_some(), "{module} is not listed");
        let named = names(&fs::read_to_string(&file).unwrap(), &module);
        paths += named.len();
        let above = named.iter().filter(|name| rank(name) > rank(&module));
        problems.extend(above.map(|name| format!("{module} uses {name}")));
    }
    assert!(paths > 300, "only {paths} paths: the sources are not read");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn the_layers_and_the_rooms_have_no_circle() {
    for table in [LAYERS, BASE, ROOMS] {
        for (at, (room, uses)) in table.iter().enumerate() {
            for used in uses.split_whitespace() {
                let is_below = table[..at].iter().any(|(below, _)| is_in(used, below));
                assert!(is_below, "{room} uses {used}, which is not listed above it");
            }
        }
    }
}

#[test]
fn a_path_through_a_wall_is_noticed() {
    let check = |module: &str, source: &str, expected: &[&str]| {
        let found: Vec<String> =
            names(source, module).iter().filter_map(|name| problem(module, name)).collect();
        let expected: Vec<String> =
            expected.iter().map(|name| format!("{module} uses {name}")).collect();
        assert_eq!(found, expected, "{source}");
    };
    let up = "use crate::{engine::Keyspace, cluster::message::{self, Route}};";
    check(
        "throttle::meter",
        up,
        &["engine::Keyspace", "cluster::message", "cluster::message::Route"],
    );
    check("cluster::group::leader", up, &[]);
    check("cluster::group::guard", "use super::super::items::decide;", &["cluster::items::decide"]);
    check("cluster::group::guard", "let x = super::state::y();", &[]);
    check("cluster::items", "fn f(x: crate::cluster::Table) {}", &["cluster::Table"]);
    check(
        "cluster::items",
        "use crate::cluster::backups::Backups;",
        &["cluster::backups::Backups"],
    );
    check("cluster::unlisted", "use crate::cluster::core::Cluster;", &["cluster::core::Cluster"]);
    check("cluster::items", "pub(in crate::cluster) fn f() {}", &[]);
    check(
        "cluster::catalog::rows",
        "use crate::cluster::message::Route;",
        &["cluster::message::Route"],
    );
    check("api::service", "use stator_engine::Engine;", &["engine::Engine"]);
    let command = "use crate::replication::LogCommand;";
    check("cluster::items::write", command, &["replication::LogCommand"]);
    check("cluster::group::leader", command, &[]);
    check(
        "api::service",
        "// crate::engine::Engine\n use crate::engine::Engine;",
        &["engine::Engine"],
    );
}

/// What is wrong if `module` uses `name`. Both are paths below the crate.
fn problem(module: &str, name: &str) -> Option<String> {
    let inside = |path: &str| path.strip_prefix("cluster::").map(str::to_owned);
    let is_allowed = match (inside(module), inside(name)) {
        (Some(module), Some(name)) => may_use_in_cluster(&module, &name),
        _ => may_use(LAYERS, module, name),
    };
    let is_foreign = OWNED.iter().any(|(owned, owners)| {
        is_in(name, owned) && !owners.split_whitespace().any(|owner| is_in(module, owner))
    });
    (!is_allowed || is_foreign).then(|| format!("{module} uses {name}"))
}

/// Refuses a module that no table lists, and the names that `cluster` exports for other layers.
fn may_use_in_cluster(module: &str, name: &str) -> bool {
    let has = |table, path| room(table, path).is_some();
    if is_in(module, "database") {
        has(BASE, name) || has(ROOMS, name) || is_in(name, "database")
    } else if has(ROOMS, module) {
        has(BASE, name) || (has(ROOMS, name) && may_use(ROOMS, module, name))
    } else {
        has(BASE, module) && has(BASE, name) && may_use(BASE, module, name)
    }
}

fn may_use(table: &[(&str, &str)], module: &str, name: &str) -> bool {
    let (Some(from), Some(to)) = (room(table, module), room(table, name)) else {
        return true;
    };
    let uses = table.iter().filter(|(room, _)| *room == from).map(|(_, uses)| uses);
    let mut uses = uses.flat_map(|uses| uses.split_whitespace());
    from == to || uses.any(|used| room(table, used) == Some(to) && is_in(name, used))
}

/// The room that a path lies in: the longest one that fits.
fn room<'a>(table: &[(&'a str, &str)], path: &str) -> Option<&'a str> {
    let rooms = table.iter().map(|(room, _)| *room).filter(|room| is_in(path, room));
    rooms.max_by_key(|room| room.len())
}

fn is_in(path: &str, room: &str) -> bool {
    path.strip_prefix(room).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// All paths of the crate that the code of a module names, without those in its tests.
fn names(source: &str, module: &str) -> Vec<String> {
    let code = source.split("mod tests {").next().unwrap_or_default();
    let code: Vec<&str> = code.lines().filter_map(|line| line.split("//").next()).collect();
    let mut code = code.join("\n");
    for layer in ["backup_files", "engine", "replication", "table"] {
        code = code.replace(&format!("stator_{layer}::"), &format!("crate::{layer}::"));
    }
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

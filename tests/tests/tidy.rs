//! House rules as tests, so that plain cargo is the only runner.

#![expect(
    clippy::unwrap_used,
    reason = "a test ends at the first thing that is not as it should be"
)]

#[path = "tidy/walls.rs"]
mod walls;

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
}

/// Every file of the workspace with this ending, without build output.
fn files(ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() {
                if !matches!(
                    name.as_str(),
                    "target" | ".git" | "__pycache__" | ".stator" | "node_modules"
                ) {
                    folders.push(path);
                }
            } else if name.ends_with(ending) {
                found.push(path);
            }
        }
    }
    assert!(!found.is_empty(), "no {ending} files: the walk is broken");
    found.sort();
    found
}

#[test]
fn links_between_documents_lead_somewhere() {
    let mut broken = Vec::new();
    for document in files(".md") {
        let text = fs::read_to_string(&document).unwrap();
        for target in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let path = target.split('#').next().unwrap();
            if path.is_empty() || path.contains("://") {
                continue;
            }
            if !document.parent().unwrap().join(path).exists() {
                broken.push(format!("{}: {target}", document.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn every_decision_is_in_the_index() {
    let folder = root().join("docs/internals/adr");
    let index = fs::read_to_string(folder.join("README.md")).unwrap();
    for entry in fs::read_dir(folder).unwrap() {
        let name = entry.unwrap().file_name().to_string_lossy().into_owned();
        assert!(
            name == "README.md" || index.contains(&format!("({name})")),
            "{name} is not listed"
        );
    }
}

/// The parts of a Markdown text outside of fenced code, line by line.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The path that a piece of code in a document begins with. Where the piece names several by `{a,b}` or `*`, it is their
/// folder.
fn path_in(code: &str) -> &str {
    let path = code.split([' ', '#']).next().unwrap();
    match path.find(['{', '*']) {
        Some(end) => path[..end].rsplit_once('/').unwrap().0,
        None => path,
    }
}

#[test]
fn paths_in_documents_lead_somewhere() {
    const FOLDERS: [&str; 13] = [
        "charts/",
        "console/",
        "crds/",
        "dax-proxy/",
        "docs/",
        "examples/",
        "front/",
        "kit/",
        "model/",
        "operator/",
        "storage-node/",
        "tests/",
        "xtask/",
    ];
    let is_checked =
        |path: &Path| path.starts_with("docs") || path == "ARCHITECTURE.md" || path == "README.md";
    let mut lost = Vec::new();
    for document in files(".md") {
        let name = document.strip_prefix(root()).unwrap();
        if !is_checked(name) {
            continue;
        }
        let text = fs::read_to_string(&document).unwrap();
        let pieces = prose(&text).flat_map(|line| line.split('`').skip(1).step_by(2));
        for piece in pieces.filter(|piece| FOLDERS.iter().any(|folder| piece.starts_with(folder))) {
            if !root().join(path_in(piece)).exists() {
                lost.push(format!("{}: {piece}", name.display()));
            }
        }
    }
    assert!(lost.is_empty(), "these paths lead nowhere:\n{}", lost.join("\n"));
}

/// A source as one line without the marks of comments, so that a citation may run over two lines.
fn unwrapped(source: &str) -> String {
    let lines = source.lines().map(|line| {
        let line = line.trim();
        let marks = ["//!", "///", "//", "#"];
        marks.iter().find_map(|mark| line.strip_prefix(mark)).unwrap_or(line).trim()
    });
    lines.collect::<Vec<_>>().join(" ")
}

/// What `text` cites behind the name of a page, `, "One heading" and "Another"`, as far as the page has no such heading.
/// A heading may be cited without what it has in parentheses.
fn missing_headings(page: &str, text: &str) -> Vec<String> {
    let headings: Vec<_> = prose(page).filter_map(|line| line.strip_prefix('#')).collect();
    let headings = headings.iter().map(|heading| heading.trim_start_matches('#').trim());
    let known: Vec<_> =
        headings.flat_map(|heading| [heading, heading.split(" (").next().unwrap()]).collect();
    let mut missing = Vec::new();
    let mut rest = text;
    while let Some(cited) =
        [", \"", " and \"", ", and \""].iter().find_map(|mark| rest.strip_prefix(mark))
    {
        let heading = known.iter().find(|heading| {
            cited.strip_prefix(**heading).is_some_and(|behind| behind.starts_with('"'))
        });
        let length =
            heading.map_or_else(|| cited.find('"').unwrap_or(cited.len()), |heading| heading.len());
        if heading.is_none() {
            missing.push(cited[..length].to_owned());
        }
        rest = cited.get(length + 1..).unwrap_or_default();
    }
    missing
}

#[test]
fn a_missing_heading_is_found() {
    let page = "# Page\n## Keys (\"key bytes\")\n```\n# Code\n```\n### HTTP\n";
    let missing = |text| missing_headings(page, text);
    assert!(missing(", \"HTTP\" and \"Keys\")").is_empty());
    assert!(missing(", \"Keys (\"key bytes\")\")").is_empty());
    assert!(missing(" has more").is_empty());
    assert_eq!(missing(", \"HTTPS\" and \"HTTP\", \"Code\")"), ["HTTPS", "Code"]);
}

#[test]
fn citations_lead_to_pages_and_headings() {
    // Put together here, so that this file does not cite anything.
    let folder = concat!("docs/", "internals/");
    // Pages that were never in the repository.
    let elsewhere = ["semantics", "protocol", "protocol's", "design", "design's"];
    let mut lost = Vec::new();
    for source in [files(".rs"), files(".py")].concat() {
        let name = source.strip_prefix(root()).unwrap().display();
        let text = unwrapped(&fs::read_to_string(&source).unwrap());
        for cited in text.split(folder).skip(1) {
            let Some((page, behind)) = cited.split_once(".md") else { continue };
            match fs::read_to_string(root().join(folder).join(format!("{page}.md"))) {
                Ok(headings) => lost.extend(
                    missing_headings(&headings, behind)
                        .iter()
                        .map(|heading| format!("{name}: {page}.md has no heading {heading:?}")),
                ),
                Err(_) => lost.push(format!("{name}: there is no {folder}{page}.md")),
            }
        }
        for (at, _) in text.match_indices(" section") {
            let page = text[..at].trim_end_matches(',').rsplit([' ', '(']).next().unwrap();
            if elsewhere.contains(&page) {
                let number = text[at..].split_whitespace().nth(1).unwrap_or_default();
                lost.push(format!("{name}: section {number} of {page} is not in the repository"));
            }
        }
    }
    assert!(lost.is_empty(), "{} citations lead nowhere:\n{}", lost.len(), lost.join("\n"));
}

#[test]
fn services_share_libraries_and_never_depend_on_each_other() {
    let check = |folder: &str, allowed: &[&str]| {
        let manifest = fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        let ours: Vec<_> = manifest
            .lines()
            .filter(|line| line.starts_with("stator-"))
            .map(|line| line.split(['.', ' ', '=']).next().unwrap())
            .collect();
        for name in &ours {
            assert!(allowed.contains(name), "{folder} depends on {name}");
        }
        assert_eq!(ours.len(), allowed.len(), "{folder}: {ours:?}");
    };
    check("model", &[]);
    check("kit", &[]);
    check("front", &["stator-kit", "stator-model"]);
    check("exchange", &["stator-kit", "stator-model"]);
    check("console", &[]);
    check(
        "storage-node",
        &["stator-console", "stator-exchange", "stator-front", "stator-kit", "stator-model"],
    );
    check("dax-proxy", &["stator-front", "stator-kit", "stator-model"]);
    check("operator", &["stator-kit", "stator-model"]);
    check("stator", &["stator-console", "stator-exchange", "stator-kit", "stator-model"]);
    check("xtask", &[]);
}

#[test]
fn nothing_is_left_to_do_behind_a_feature() {
    // Put together here, so that this file does not name what it looks for.
    let marks = [concat!("to", "do!("), concat!("unimple", "mented!("), concat!("FIX", "ME")];
    for source in files(".rs") {
        let text = fs::read_to_string(&source).unwrap();
        for mark in marks {
            assert!(!text.contains(mark), "{}: {mark}", source.display());
        }
    }
}

#[test]
fn ci_runs_the_test_command_of_the_readme() {
    let command = "cargo xtask test";
    assert!(fs::read_to_string(root().join(".ci/run")).unwrap().contains(command));
    assert!(fs::read_to_string(root().join("README.md")).unwrap().contains(command));
}

#[test]
fn the_compatibility_page_tells_the_truth_about_operations() {
    let page = fs::read_to_string(root().join("docs/reference/compatibility.md")).unwrap();
    for operation in stator_model::Operation::ALL {
        let row =
            page.lines().find(|line| line.starts_with(&format!("| {} |", operation.as_str())));
        let row = row.unwrap_or_else(|| panic!("{} has no row", operation.as_str()));
        assert_eq!(row.contains("| built |"), operation.is_built(), "{row}");
    }
}

/// There is not always a Docker to try it with.
#[test]
fn the_dockerfile_builds_the_images_of_xtask_with_the_rust_of_the_workspace() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (dockerfile, workspace) = (read("docker/Dockerfile"), read("Cargo.toml"));
    let rust = workspace
        .lines()
        .find_map(|line| line.strip_prefix("rust-version = "))
        .unwrap()
        .trim_matches('"');
    assert!(dockerfile.contains(&format!("FROM rust:{rust}-")), "not Rust {rust}");
    let packed = read("xtask/src/images.rs") + &read("xtask/src/process.rs");
    for program in ["storage-node", "dax-proxy", "operator"] {
        assert!(packed.contains(&format!("\"{program}\"")), "{program} is no image of xtask");
        for line in [
            format!("FROM base AS {program}"),
            format!("COPY --from=build /programs/{program} /usr/local/bin/{program}"),
            format!("ENTRYPOINT [\"/usr/local/bin/{program}\"]"),
        ] {
            assert!(dockerfile.contains(&line), "no {line:?}");
        }
    }
}

/// The quoted words that follow `key = ` in lines of `deny.toml` that hold all of `marks`.
fn denied(marks: &[&str]) -> Vec<String> {
    let text = fs::read_to_string(root().join("deny.toml")).unwrap();
    text.lines()
        .filter(|line| line.contains("crate = ") && line.contains("reason = "))
        .map(|line| line.split('"').nth(1).unwrap().to_owned())
        .filter(|name| marks.iter().all(|mark| name.contains(mark)))
        .collect()
}

/// What `deny.toml` says of bans and duplicates, held without cargo-deny.
#[test]
fn nothing_banned_is_linked_and_every_duplicate_has_its_reason() {
    let tree = std::process::Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["tree", "--workspace", "--locked", "--offline"])
        .args(["--prefix=none", "--edges=normal,build,dev"])
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&tree.stderr);
    assert!(tree.status.success(), "cargo tree: {told}");
    let tree = String::from_utf8(tree.stdout).unwrap();
    let mut versions = std::collections::BTreeMap::<&str, std::collections::BTreeSet<&str>>::new();
    for line in tree.lines() {
        let mut words = line.split(' ');
        if let (Some(name), Some(version)) = (words.next(), words.next()) {
            versions.entry(name).or_default().insert(version.trim_start_matches('v'));
        }
    }
    assert!(versions.len() > 100, "only {} crates", versions.len());
    let banned = ["ring", "openssl-sys", "bincode"];
    for name in banned {
        assert!(denied(&[]).iter().any(|denied| denied == name), "{name}");
        assert!(!versions.contains_key(name), "{name} is banned by deny.toml");
    }
    let skipped = denied(&["@"]);
    for (name, versions) in versions {
        let unexplained: Vec<_> = versions
            .iter()
            .filter(|version| {
                !skipped.iter().any(|skip| {
                    let (skipped, prefix) = skip.split_once('@').unwrap();
                    skipped == name && version.starts_with(&format!("{prefix}."))
                })
            })
            .collect();
        assert!(
            unexplained.len() <= 1,
            "{name} in versions {unexplained:?}: give all but one a reason in deny.toml, or end it"
        );
    }
}

/// The manifests say `test = false` of binaries and `doctest = false` of libraries, which spares every test run a dozen
/// programs without a test in them.
#[test]
fn no_test_stands_where_none_is_run() {
    let mut unheard = Vec::new();
    for source in files(".rs") {
        let text = fs::read_to_string(&source).unwrap();
        let path = source.strip_prefix(root()).unwrap().display().to_string();
        let is_binary = path.ends_with("src/main.rs") || path.contains("src/bin/");
        if is_binary && !path.starts_with("xtask/") && text.contains("#[cfg(test)]") {
            unheard.push(format!("{path}: tests of a binary"));
        }
        let mut is_open = false;
        for line in text.lines().map(str::trim_start) {
            let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
            let Some(language) = comment.and_then(|comment| comment.trim().strip_prefix("```"))
            else {
                continue;
            };
            if !is_open && matches!(language, "" | "rust") {
                unheard.push(format!("{path}: an example in a comment"));
            }
            is_open = !is_open;
        }
    }
    assert!(unheard.is_empty(), "these would not run:\n{}", unheard.join("\n"));
}

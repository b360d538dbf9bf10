//! The rules for documents: links lead somewhere, every page can be found, and the manual is complete, in short pages.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::markdown::{anchors, links, prose};
use crate::{files, root};

/// The word limit for a page of the user manual. A longer page has more than one subject.
const PAGE_WORDS_MAX: usize = 1_500;
const USER_PART: [&str; 6] = [
    "README.md",
    "docs/README.md",
    "docs/tutorials",
    "docs/how-to",
    "docs/reference",
    "docs/explanation",
];
/// Nobody reads these from top to bottom, so their words do not count.
const GENERATED: [&str; 3] =
    ["docs/reference/chart-values.md", "docs/reference/crds.md", "docs/reference/flags.md"];

/// A relative path begins at the root of the repository.
fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The Markdown files that are one of `places` or lie below one.
fn pages_in(places: &[&str]) -> Vec<PathBuf> {
    let is_inside =
        |page: &PathBuf| places.iter().any(|place| page.starts_with(root().join(place)));
    files(".md").into_iter().filter(is_inside).collect()
}

/// The file or folder that a link in `document` leads to, if it exists.
fn target(document: &Path, path: &str) -> Option<PathBuf> {
    let target = if path.is_empty() { document.to_owned() } else { document.parent()?.join(path) };
    target.canonicalize().ok()
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

#[test]
fn links_between_documents_lead_somewhere() {
    let mut broken = Vec::new();
    for document in files(".md") {
        let name = document.display();
        for (path, anchor) in links(&read(&document)) {
            let Some(target) = target(&document, path) else {
                broken.push(format!("{name}: there is no {path}"));
                continue;
            };
            let is_checked = !anchor.is_empty() && is_page(&target);
            if is_checked && !anchors(&read(target)).iter().any(|known| known == anchor) {
                broken.push(format!("{name}: there is no heading for {path}#{anchor}"));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn every_page_is_reachable_from_the_index() {
    let docs = root().join("docs").canonicalize().unwrap();
    let mut reached = BTreeSet::new();
    let mut pending = vec![docs.join("README.md")];
    while let Some(page) = pending.pop() {
        if reached.insert(page.clone()) {
            let text = read(&page);
            let targets = links(&text).filter_map(|(path, _)| target(&page, path));
            pending.extend(targets.filter(|target| is_page(target) && target.starts_with(&docs)));
        }
    }
    let mut orphans = pages_in(&["docs"]);
    orphans.retain(|page| !reached.contains(&page.canonicalize().unwrap()));
    assert!(orphans.is_empty(), "no links lead from docs/README.md to {orphans:#?}");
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

#[test]
fn every_decision_has_a_status() {
    let has_status = |text: &str| {
        let status = text.lines().nth(2).and_then(|line| line.strip_prefix("Status: "));
        let known = ["accepted", "proposed", "superseded"];
        status.is_some_and(|status| known.iter().any(|word| status.starts_with(word)))
    };
    let mut without = pages_in(&["docs/internals/adr"]);
    without.retain(|page| !page.ends_with("README.md") && !has_status(&read(page)));
    assert!(
        without.is_empty(),
        "line 3 must begin with \"Status: accepted\", \"proposed\" or \"superseded\" in {without:#?}"
    );
}

/// Counts the words of a page. The markup of tables, lists and diagrams does not count.
fn words(text: &str) -> usize {
    text.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count()
}

#[test]
fn each_page_for_users_stays_short() {
    let mut pages = pages_in(&USER_PART);
    pages.retain(|page| !GENERATED.iter().any(|generated| page.ends_with(generated)));
    let mut long: Vec<_> = pages.iter().map(|page| (words(&read(page)), page)).collect();
    long.retain(|(count, _)| *count > PAGE_WORDS_MAX);
    assert!(long.is_empty(), "split these by subject, to {PAGE_WORDS_MAX} words each: {long:#?}");
}

#[test]
fn the_changelog_of_each_release_is_short_and_begins_with_the_upgrade() {
    let changelog = read("CHANGELOG.md");
    let releases = Vec::from_iter(changelog.split("\n## ").skip(1));
    let (_first, later) = releases.split_last().unwrap();
    for release in later {
        let name = release.lines().next().unwrap();
        assert!(words(release) < 1_000, "{name} has {} words", words(release));
        let heading = release.lines().find(|line| line.starts_with("### ")).unwrap();
        assert!(heading.starts_with("### Upgrad"), "{name} begins with {heading}");
    }
}

/// Asserts that the pages have each of `names` as a whole, not as the beginning of a longer name or path.
fn assert_listed(pages: &[&str], names: &[&str]) {
    assert!(!names.is_empty(), "found nothing to look for in {pages:?}");
    let text = String::from_iter(pages.iter().map(read));
    let goes_on = |c: char| c.is_alphanumeric() || "/-_".contains(c);
    let is_listed =
        |name: &str| text.split(name).skip(1).any(|behind| !behind.starts_with(goes_on));
    let missing: Vec<_> = names.iter().filter(|name| !is_listed(name)).collect();
    assert!(missing.is_empty(), "{pages:?} lack {missing:#?}");
}

#[test]
fn every_route_of_the_admin_api_is_on_its_page() {
    let router = read("storage-node/api/src/admin.rs");
    let routes = router.split(".route(").skip(1).map(|call| call.split('"').nth(1).unwrap());
    let pages = ["docs/reference/admin-api.md", "docs/reference/admin-api-tables.md"];
    assert_listed(&pages, &routes.collect::<Vec<_>>());
}

#[test]
fn every_action_of_the_admin_api_is_on_the_page_of_permissions() {
    let source = read("storage-node/api/src/admin/permission.rs");
    let actions = source.split("=> \"stator-admin:").skip(1);
    let rows: Vec<_> =
        actions.map(|rest| format!("| `{}`", rest.split('"').next().unwrap())).collect();
    let rows: Vec<_> = rows.iter().map(String::as_str).collect();
    assert_listed(&["docs/reference/permissions.md"], &rows);
}

#[test]
fn every_alert_is_on_the_troubleshooting_page() {
    let rules = read("charts/stator/files/alerts.yaml");
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    assert_listed(&["docs/how-to/troubleshoot.md"], &alerts.collect::<Vec<_>>());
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
    const FOLDERS: [&str; 12] = [
        "charts/",
        "cli/",
        "crds/",
        "dax-proxy/",
        "docker/",
        "docs/",
        "examples/",
        "libs/",
        "operator/",
        "storage-node/",
        "tests/",
        "tools/",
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

#[test]
fn ci_runs_the_test_commands_of_the_readme() {
    let commands = |file| -> Vec<String> {
        let text = read(file);
        let lines = text.lines().filter(|line| line.starts_with("cargo xtask test"));
        lines.map(|line| line.split('#').next().unwrap().trim().to_owned()).collect()
    };
    assert_eq!(commands(".ci/run"), ["cargo xtask test", "cargo xtask test --extended"]);
    assert_eq!(commands("README.md"), commands(".ci/run"));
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

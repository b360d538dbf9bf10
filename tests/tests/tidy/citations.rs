//! Pages and headings that code, charts, scripts and other pages name must exist.

use std::fs;

use crate::markdown::headings;
use crate::{files, root};

/// Put together here, so that this file does not cite anything.
const DOCS: &str = concat!("do", "cs/");

/// Each path of a page that `text` names, with the text behind it. Paths within URLs belong to other projects.
fn cited_pages(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.match_indices(DOCS).filter_map(|(at, _)| {
        let (before, rest) = text.split_at(at);
        let is_in_url = before.rsplit([' ', '\n', '(']).next().unwrap().contains("://");
        let mut word = rest.split(|c: char| !c.is_alphanumeric() && !"/-_.".contains(c));
        let path = word.next().unwrap().trim_end_matches('.');
        (path.ends_with(".md") && !is_in_url).then(|| rest.split_at(path.len()))
    })
}

#[test]
fn cited_pages_are_found() {
    let text = format!("{DOCS}a/b.md. {DOCS}adr, https://example.org/{DOCS}c.md ../{DOCS}d.md#e");
    let pages: Vec<_> = cited_pages(&text).map(|(path, _)| path.replace(DOCS, "")).collect();
    assert_eq!(pages, ["a/b.md", "d.md"]);
}

#[test]
fn every_page_that_a_file_names_exists() {
    let mut lost = Vec::new();
    for file in files("") {
        // Images and other binary files name nothing.
        let Ok(text) = fs::read_to_string(&file) else { continue };
        let missing = cited_pages(&text).filter(|(page, _)| !root().join(page).is_file());
        lost.extend(missing.map(|(page, _)| format!("{}: {page}", file.display())));
    }
    assert!(lost.is_empty(), "these pages do not exist:\n{}", lost.join("\n"));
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
    let known: Vec<_> =
        headings(page).flat_map(|heading| [heading, heading.split(" (").next().unwrap()]).collect();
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
    // Pages that were never in the repository.
    let elsewhere = ["semantics", "protocol", "protocol's", "design", "design's"];
    let mut lost = Vec::new();
    for source in [files(".rs"), files(".py")].concat() {
        let name = source.strip_prefix(root()).unwrap().display();
        let text = unwrapped(&fs::read_to_string(&source).unwrap());
        for (page, behind) in cited_pages(&text) {
            match fs::read_to_string(root().join(page)) {
                Ok(headings) => lost.extend(
                    missing_headings(&headings, behind)
                        .iter()
                        .map(|heading| format!("{name}: {page} has no heading {heading:?}")),
                ),
                Err(_) => lost.push(format!("{name}: there is no {page}")),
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

//! Reads as much of Markdown as the rules for documents need.

/// The parts of a Markdown text outside of fenced code, line by line.
pub(crate) fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

pub(crate) fn headings(text: &str) -> impl Iterator<Item = &str> {
    let marked = prose(text).filter(|line| line.starts_with('#'));
    marked.filter_map(|line| line.trim_start_matches('#').strip_prefix(' ')).map(str::trim)
}

/// The anchors that GitHub gives to the headings of a page.
pub(crate) fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for heading in headings(text) {
        let letters = heading.to_lowercase().replace(' ', "-");
        let plain = letters.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "");
        let numbered = (1..).map(|number| format!("{plain}-{number}"));
        let mut candidates = std::iter::once(plain.clone()).chain(numbered);
        anchors.push(candidates.find(|anchor| !anchors.contains(anchor)).unwrap());
    }
    anchors
}

/// The path and the anchor of each link that stays in the repository. Either may be empty.
pub(crate) fn links(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let outside_code = prose(text).flat_map(|line| line.split('`').step_by(2));
    outside_code
        .flat_map(|piece| piece.split("](").skip(1))
        .map(|rest| rest.split([')', ' ']).next().unwrap())
        .filter(|target| !target.contains("://"))
        .map(|target| target.split_once('#').unwrap_or((target, "")))
}

#[test]
fn headings_have_the_anchors_of_github() {
    let page =
        "# One node, idle\n## `--peers` (a_b)\n```sh\n# comment\n```\n## Keys\n### Keys\n#1\n";
    assert_eq!(anchors(page), ["one-node-idle", "--peers-a_b", "keys", "keys-1"]);
}

#[test]
fn links_are_found_outside_of_code() {
    let page = "[`a`](a.md#b), [c](#c), `x[0](y)`, [d](https://example.org)\n```\n[e](e.md)\n```\n![f](f.png)";
    assert_eq!(links(page).collect::<Vec<_>>(), [("a.md", "b"), ("", "c"), ("f.png", "")]);
}

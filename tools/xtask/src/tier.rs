//! The three tiers of tests, and the marks that assign a test to one.

use anyhow::Result;

use crate::process::workspace_root;
use crate::test_sources;

/// The tests that one command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// Needs only Rust, a C compiler and Python. Its tests have no mark.
    Default,
    /// The second command of CI.
    Extended,
    Long,
}

impl Tier {
    pub(crate) const ALL: [Self; 3] = [Self::Default, Self::Extended, Self::Long];

    /// The command that runs the tier. A Rust test of a later tier gives it as the reason of its `ignore` attribute.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Default => "cargo xtask test",
            Self::Extended => "cargo xtask test --extended",
            Self::Long => "cargo xtask test --long",
        }
    }

    pub(crate) fn contents(self) -> &'static str {
        match self {
            Self::Default => "unit tests, simulations, clusters with kills, conformance",
            Self::Extended => "linters, further faults, other clients, the browser, kind",
            Self::Long => "upgrades, soaks, object stores, SDKs, packages, kind with three zones",
        }
    }

    /// The flags of pytest that select the tier. Of two marks on one test, the later tier counts.
    pub(crate) fn pytest_flags(self) -> [&'static str; 2] {
        match self {
            Self::Default => ["-m", "not (extended or long)"],
            Self::Extended => ["-m", "extended and not long"],
            Self::Long => ["-m", "long"],
        }
    }
}

/// Begins the reason of an ignored Rust test that is a tool, and belongs to no tier.
pub(crate) const BY_HAND: &str = "by hand";

/// Returns a filterset of nextest for the ignored tests whose reason begins with `reason`. nextest cannot see reasons itself.
pub(crate) fn ignored_for(reason: &str) -> Result<String> {
    let root = workspace_root();
    let mut sets = vec!["none()".to_owned()];
    for file in test_sources::read(&root, &root)? {
        let names = file.tests.iter().filter(|test| test.is_ignored_for(reason));
        let names: Vec<_> = names.map(|test| test.name.as_str()).collect();
        if !names.is_empty() {
            let (package, names) = (&file.program.package, names.join("|"));
            sets.push(format!("package(={package}) & test(/^{}({names})$/)", file.module));
        }
    }
    Ok(format!("({})", sets.join(" | ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_ignored_test_names_its_tier() {
        let known = [Tier::Extended.command(), Tier::Long.command(), BY_HAND];
        let files = test_sources::read(&workspace_root(), &workspace_root()).unwrap();
        for test in files.iter().flat_map(|file| &file.tests).filter(|test| test.ignored.is_some())
        {
            let is_known = known.iter().any(|reason| test.is_ignored_for(reason));
            assert!(is_known, "the reason of {} must be one of {known:?}", test.name);
        }
    }

    #[test]
    fn a_filter_has_only_the_tests_with_its_mark() {
        let extended = ignored_for(Tier::Extended.command()).unwrap();
        assert!(extended.contains("package(=stator-tests) & test(/^readme::(the_readme_works"));
        assert!(!extended.contains("long_run::") && !extended.contains("tier::"));
    }

    #[test]
    fn the_tests_of_stored_data_run_in_ci() {
        let long = ignored_for(Tier::Long.command()).unwrap();
        assert!(!long.contains("fixture::") && !long.contains("frozen::"), "{long}");
    }
}

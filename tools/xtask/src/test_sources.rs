//! Finds tests and their marks in the source files, so that no test program has to be built to list them.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result};

/// Folders without sources of the workspace.
const SKIPPED: [&str; 3] = ["target", "node_modules", "fuzz"];

/// A source file with tests.
pub(crate) struct TestFile {
    pub(crate) program: TestProgram,
    /// The file's module path in the program. It is empty or ends with `::`.
    pub(crate) module: String,
    pub(crate) tests: Vec<Test>,
}

pub(crate) struct Test {
    /// The function's name, after the inline modules around it.
    pub(crate) name: String,
    /// The reason of its `ignore` attribute, which may be empty.
    pub(crate) ignored: Option<String>,
}

impl Test {
    pub(crate) fn is_ignored_for(&self, reason: &str) -> bool {
        self.ignored.as_ref().is_some_and(|given| given.starts_with(reason))
    }
}

/// One program that cargo builds for tests.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TestProgram {
    pub(crate) package: String,
    /// The name of the integration test, or `None` for the package's unit tests.
    pub(crate) integration: Option<String>,
}

impl TestProgram {
    /// Returns the flags with which cargo selects this program in its package.
    pub(crate) fn cargo_flags(&self) -> Vec<&str> {
        match &self.integration {
            Some(name) => vec!["--test", name],
            None if self.package == "xtask" => vec!["--bin", "xtask"],
            None => vec!["--lib"],
        }
    }
}

impl fmt::Display for TestProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.package, self.cargo_flags().join(" "))
    }
}

/// Returns the programs with a test below `path` whose full name contains `name`.
///
/// With each program come the module paths of the files that have such a test. Each is empty or ends with `::`.
pub(crate) fn find(
    root: &Path,
    path: &Path,
    name: &str,
) -> Result<BTreeMap<TestProgram, Vec<String>>> {
    let mut programs = BTreeMap::<_, Vec<_>>::new();
    for TestFile { program, module, tests } in read(root, path)? {
        if tests.iter().any(|test| format!("{module}{}", test.name).contains(name)) {
            programs.entry(program).or_default().push(module);
        }
    }
    Ok(programs)
}

/// Returns the files with tests below `path`.
pub(crate) fn read(root: &Path, path: &Path) -> Result<Vec<TestFile>> {
    let mut files = Vec::new();
    let mut paths = vec![path.to_owned()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            for entry in fs::read_dir(&path).with_context(|| path.display().to_string())? {
                let entry = entry?;
                let file_name = entry.file_name().to_string_lossy().into_owned();
                if !file_name.starts_with('.') && !SKIPPED.contains(&file_name.as_str()) {
                    paths.push(entry.path());
                }
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
            let tests = tests_in(&source);
            if !tests.is_empty()
                && let Some((program, module)) = locate(root, &path)
            {
                files.push(TestFile { program, module, tests });
            }
        }
    }
    Ok(files)
}

/// Returns the test program that compiles `file`, and the file's module path in it.
fn locate(root: &Path, file: &Path) -> Option<(TestProgram, String)> {
    let mut folders = file.ancestors().skip(1).take_while(|folder| *folder != root);
    let folder = folders.find(|folder| folder.join("Cargo.toml").is_file())?;
    let manifest = fs::read_to_string(folder.join("Cargo.toml")).ok()?;
    if manifest.lines().any(|line| line == "[workspace]") {
        return None;
    }
    let package = manifest.lines().find_map(|line| line.strip_prefix("name = "))?;
    let inside = file.strip_prefix(folder).ok()?.with_extension("");
    let parts: Vec<_> = inside.iter().filter_map(|part| part.to_str()).collect();
    let (integration, modules) = match parts.as_slice() {
        ["src", modules @ ..] => (None, modules),
        ["tests", test, modules @ ..] => (Some((*test).to_owned()), modules),
        _ => return None,
    };
    let modules = modules.iter().filter(|module| !["lib", "main", "mod"].contains(module));
    let program = TestProgram { package: package.trim_matches('"').to_owned(), integration };
    Some((program, modules.flat_map(|module| [module, "::"]).collect()))
}

/// Returns the tests in a file that rustfmt has formatted.
fn tests_in(source: &str) -> Vec<Test> {
    let (mut tests, mut is_test) = (Vec::new(), false);
    let mut ignored = None;
    let mut modules: Vec<(usize, &str)> = Vec::new();
    for line in source.lines() {
        let code = line.trim_start();
        let indent = line.len() - code.len();
        if code == "}" {
            modules.pop_if(|(opened_at, _)| *opened_at == indent);
        } else if let Some((_, rest)) =
            code.strip_suffix(" {").and_then(|code| code.split_once("mod "))
            && !rest.contains(' ')
        {
            modules.push((indent, rest));
        } else if code == "#[test]" || code.starts_with("#[tokio::test") {
            is_test = true;
        } else if let Some(attribute) = code.strip_prefix("#[")
            && attribute.starts_with("ignore")
        {
            ignored = Some(attribute.split('"').nth(1).unwrap_or_default().to_owned());
        } else if is_test && let Some(rest) = code.trim_start_matches("async ").strip_prefix("fn ")
        {
            is_test = false;
            let path = modules.iter().flat_map(|(_, module)| [module, "::"]);
            let name = path.chain(rest.split('(').next()).collect();
            tests.push(Test { name, ignored: ignored.take() });
        }
    }
    tests
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::workspace_root;

    #[test]
    fn a_test_is_named_with_its_inline_modules_and_a_helper_is_no_test() {
        let source = "mod outer {\n    mod inner {\n        #[test]\n        /// A comment.\n        fn one() {\n        }\n    }\n\
            \n    fn helper() {\n    }\n    #[tokio::test(start_paused = true)]\n    async fn two() {}\n}\n#[test]\nfn three() {}\n";
        let names: Vec<_> = tests_in(source).into_iter().map(|test| test.name).collect();
        assert_eq!(names, ["outer::inner::one", "outer::two", "three"]);
    }

    #[test]
    fn a_name_selects_only_the_programs_that_have_it() {
        let root = workspace_root();
        let check = |folder: &str, name: &str, expected: &[&str]| {
            let found = find(&root, &root.join(folder), name).unwrap();
            let found =
                found.iter().map(|(program, modules)| format!("{program}: {}", modules.join(" ")));
            assert_eq!(found.collect::<Vec<_>>(), expected);
        };
        check("", "sources::tests::a_name_selects", &["xtask --bin xtask: test_sources::"]);
        check("", "small_disk::a_full_disk", &["stator-storage-node --test it: small_disk::"]);
        check("tests", "form_no_cycle", &["stator-tests --test tidy: module_order::"]);
        check("libs/kit/src/telemetry.rs", "", &["stator-kit --lib: telemetry::"]);
        check("libs", "form_no_cycle", &[]);
    }
}

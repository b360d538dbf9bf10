//! The shared libraries that a program needs, as the loader of this machine finds them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Program;

/// Before 2.34, glibc loads these at run time to resolve host names, so ldd does not list them.
const RESOLVERS: [&str; 3] = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"];

/// Absolute paths of the libraries and of the loader. Empty for a static program.
pub(super) fn of(program: &Path) -> Result<BTreeSet<PathBuf>> {
    let output = Command::new("ldd").arg(program).env("LC_ALL", "C").output().context("ldd")?;
    // ldd fails for a static program, and says so.
    let listed = parse(&String::from_utf8_lossy(&output.stdout));
    let mut libraries = listed.with_context(|| program.display().to_string())?;
    if let Some(libc) = libraries.iter().find(|library| library.ends_with("libc.so.6")) {
        let resolvers = RESOLVERS.map(|name| libc.with_file_name(name));
        libraries.extend(resolvers.into_iter().filter(|library| library.is_file()));
    }
    Ok(libraries)
}

/// Returns `LD_LIBRARY_PATH=…` with the folders of the programs' libraries, if they have any.
///
/// The loader of the build machine may have found a library through `ld.so.cache`, which an image lacks.
pub(super) fn search_path(programs: &[Program]) -> Result<Option<String>> {
    let mut folders = BTreeSet::new();
    for program in programs {
        let libraries = of(&program.source)?;
        folders.extend(libraries.iter().filter_map(|it| Some(it.parent()?.display().to_string())));
    }
    let folders = Vec::from_iter(folders).join(":");
    Ok((!folders.is_empty()).then(|| format!("LD_LIBRARY_PATH={folders}")))
}

/// Returns the first absolute path of each line. For the loader, that is the path which the program names.
fn parse(output: &str) -> Result<BTreeSet<PathBuf>> {
    let mut paths = BTreeSet::new();
    for line in output.lines() {
        // "libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x…)" or "/lib64/ld-linux-x86-64.so.2 (0x…)"
        let name = line.split_whitespace().next().unwrap_or_default();
        ensure!(!line.ends_with("=> not found"), "the library {name} is not found");
        paths.extend(line.split_whitespace().find(|word| word.starts_with('/')).map(PathBuf::from));
    }
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(output: &str, expected: &[&str]) {
        let expected: BTreeSet<_> = expected.iter().map(PathBuf::from).collect();
        assert_eq!(parse(output).unwrap(), expected);
    }

    #[test]
    fn libraries_and_the_loader_are_taken_and_the_kernel_s_own_is_not() {
        check(
            "\tlinux-vdso.so.1 (0x00007ffd)\n\
             \tlibgcc_s.so.1 => /lib/x86_64-linux-gnu/libgcc_s.so.1 (0x00007f)\n\
             \tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f)\n\
             \t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n",
            &[
                "/lib/x86_64-linux-gnu/libc.so.6",
                "/lib/x86_64-linux-gnu/libgcc_s.so.1",
                "/lib64/ld-linux-x86-64.so.2",
            ],
        );
    }

    /// Arch Linux prints the loader like a library.
    #[test]
    fn the_loader_is_taken_under_the_path_that_the_program_names() {
        check(
            "\t/lib64/ld-linux-x86-64.so.2 => /usr/lib64/ld-linux-x86-64.so.2 (0x00007f)\n",
            &["/lib64/ld-linux-x86-64.so.2"],
        );
    }

    #[test]
    fn a_missing_library_is_named() {
        let error = parse("\tlibgcc_s.so.1 => not found\n").unwrap_err();
        assert_eq!(error.to_string(), "the library libgcc_s.so.1 is not found");
    }

    #[test]
    fn a_static_program_has_none() {
        check("\tnot a dynamic executable\n", &[]);
    }
}

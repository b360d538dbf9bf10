//! The shared libraries that a program needs, as the loader of this machine finds them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

/// Before 2.34, glibc loads these at run time to resolve host names, so ldd does not list them.
const RESOLVERS: [&str; 3] = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"];

/// Absolute paths of the libraries and of the loader. Empty for a static program.
pub(super) fn of(program: &Path) -> Result<BTreeSet<PathBuf>> {
    let output = Command::new("ldd").arg(program).env("LC_ALL", "C").output().context("ldd")?;
    // ldd fails for a static program, and says so.
    let mut libraries = parse(&String::from_utf8_lossy(&output.stdout));
    if let Some(libc) = libraries.iter().find(|library| library.ends_with("libc.so.6")) {
        let resolvers = RESOLVERS.map(|name| libc.with_file_name(name));
        libraries.extend(resolvers.into_iter().filter(|library| library.is_file()));
    }
    Ok(libraries)
}

fn parse(output: &str) -> BTreeSet<PathBuf> {
    output
        .lines()
        .filter_map(|line| {
            // "libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x…)" or "/lib64/ld-linux-x86-64.so.2 (0x…)"
            let path = line.split_once("=>").map_or(line, |(_, path)| path);
            path.split_whitespace().next()
        })
        .filter(|path| path.starts_with('/'))
        .map(PathBuf::from)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(output: &str, expected: &[&str]) {
        let expected: BTreeSet<_> = expected.iter().map(PathBuf::from).collect();
        assert_eq!(parse(output), expected);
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

    #[test]
    fn a_static_program_has_none() {
        check("\tnot a dynamic executable\n", &[]);
    }
}

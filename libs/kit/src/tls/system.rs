//! Finds the CA certificates of the operating system.

use std::path::Path;

/// The default of every flag that names trusted CAs. Debian and our images keep their bundle here.
///
/// On a system without this file, the path stands for that system's bundle.
pub const SYSTEM_CA_FILE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The bundles of the systems that we know, in the order of the search.
pub const SYSTEM_CA_FILES: [&str; 5] = [
    SYSTEM_CA_FILE,
    // Fedora and RHEL: the current path, and the older one.
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    // SUSE.
    "/etc/ssl/ca-bundle.pem",
    // macOS and the BSDs.
    "/etc/ssl/cert.pem",
];

/// Returns the file to read for `configured`. A missing file of the user's choice is never replaced, since that would widen trust.
pub(super) fn resolve(configured: &Path, exists: impl Fn(&Path) -> bool) -> &Path {
    if configured != Path::new(SYSTEM_CA_FILE) {
        return configured;
    }
    SYSTEM_CA_FILES.into_iter().map(Path::new).find(|file| exists(file)).unwrap_or(configured)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_stands_for_the_bundle_of_another_system() {
        let (default, macos) = (Path::new(SYSTEM_CA_FILE), Path::new("/etc/ssl/cert.pem"));
        assert_eq!(resolve(default, |file| file == macos), macos);
        assert_eq!(resolve(default, |_| true), default);
        assert_eq!(resolve(default, |_| false), default);
        let private = Path::new("/etc/stator/ca.crt");
        assert_eq!(resolve(private, |file| file == macos), private);
    }
}

//! The software bill of materials, in CycloneDX 1.5: the third-party crates that the programs of one platform contain.

use anyhow::{Context, Result};

use super::platform::Platform;
use super::{VERSION, files, notices};

pub(super) fn text(platform: &Platform) -> Result<String> {
    let (tree, lock) = (notices::tree(platform)?, files::source("Cargo.lock")?);
    let mut components = Vec::new();
    for (name, version, licence) in notices::crates(&tree) {
        let checksum = checksum(&lock, name, version)
            .with_context(|| format!("Cargo.lock has no checksum of {name} {version}"))?;
        let url = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
        // Older crates write a slash for SPDX's OR.
        let licence = licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
        // All values are printable ASCII, which `{:?}` quotes as JSON does.
        components.push(format!(
            r#"    {{
      "type": "library", "name": {name:?}, "version": {version:?}, "purl": {url:?},
      "licenses": [{{"expression": {licence:?}}}],
      "hashes": [{{"alg": "SHA-256", "content": {checksum:?}}}]
    }}"#
        ));
    }
    let components = components.join(",\n");
    Ok(format!(
        r#"{{
  "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
  "metadata": {{"component": {{"type": "application", "name": "stator", "version": {VERSION:?}}}}},
  "components": [
{components}
  ]
}}
"#
    ))
}

fn checksum<'a>(lock: &'a str, name: &str, version: &str) -> Option<&'a str> {
    let (_, rest) = lock.split_once(&format!("\nname = {name:?}\nversion = {version:?}\n"))?;
    let mut entry = rest.lines().take_while(|line| !line.is_empty());
    entry.find_map(|line| line.strip_prefix("checksum = \"")?.strip_suffix('"'))
}

//! A place in an object store, as a URL names it.

use std::fmt;

use crate::options::is_word;

/// The kind of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// Amazon S3, or a server with its API.
    S3,
    /// Google Cloud Storage.
    Google,
    /// Azure Blob Storage.
    Azure,
    /// A directory of this machine.
    Directory,
    /// The memory of this process, for tests. No URL selects it.
    Memory,
}

/// A bucket, a container or a directory, and a folder in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreUrl {
    /// The kind of the store.
    pub service: Service,
    /// The name of the bucket or container, or the absolute path of the directory.
    pub bucket: String,
    /// The path within the bucket, without a slash at either end. It may be empty.
    pub folder: String,
}

impl StoreUrl {
    /// Reads the URL of a backup store.
    ///
    /// # Errors
    /// The text is no such URL. The message quotes it, unless it has credentials.
    pub fn parse(url: &str) -> Result<Self, String> {
        let url = url.trim();
        if has_credentials(url) {
            return Err(
                "the URL of a store must not contain credentials; put them into the Secret"
                    .to_owned(),
            );
        }
        let Some((scheme, rest)) = url.split_once("://") else {
            let hint =
                if url.starts_with('/') { "; for a folder, put file:// before it" } else { "" };
            return Err(format!("{url:?} is not a store URL, such as s3://bucket/prefix{hint}"));
        };
        let service = match scheme {
            "s3" => Service::S3,
            "gs" => Service::Google,
            "az" => Service::Azure,
            "file" => return directory(url, rest),
            "http" | "https" => {
                return Err(format!(
                    "{url}: write s3://bucket/prefix, and give the server's address as the option aws_endpoint"
                ));
            }
            _ => {
                return Err(format!(
                    "{url}: a store URL begins with s3://, gs://, az:// or file://"
                ));
            }
        };
        let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
        Ok(Self { service, bucket: checked_bucket(bucket)?, folder: checked_folder(folder)? })
    }

    /// Whether `other` is this place or lies in it.
    pub fn has(&self, other: &Self) -> bool {
        let [own, path] = [self, other].map(|place| joined(&place.bucket, &place.folder));
        let rest = path.strip_prefix(&own);
        self.service == other.service
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns a folder in another bucket of the same service. A directory has no buckets: there it is a folder of this name.
    ///
    /// # Errors
    /// The bucket or the folder has an invalid name.
    pub fn other(&self, bucket: &str, folder: &str) -> Result<Self, String> {
        let (name, folder) = (checked_bucket(bucket)?, checked_folder(folder)?);
        let (bucket, folder) = match self.service {
            Service::Directory | Service::Memory => (self.bucket.clone(), joined(&name, &folder)),
            _ => (name, folder),
        };
        Ok(Self { service: self.service, bucket, folder })
    }
}

/// Writes the place as a URL.
impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.service {
            Service::S3 => "s3",
            Service::Google => "gs",
            Service::Azure => "az",
            Service::Directory => "file",
            Service::Memory => "memory",
        };
        write!(f, "{scheme}://{}", joined(&self.bucket, &self.folder))
    }
}

/// Returns `path` below `folder`. Either may be empty.
pub fn joined(folder: &str, path: &str) -> String {
    match (folder, path) {
        ("", one) | (one, "") => one.to_owned(),
        (folder, path) => format!("{folder}/{path}"),
    }
}

/// Whether the URL has `user:password@` or the signature of a SAS token. Other errors quote the URL.
fn has_credentials(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or_default();
    // A password may have a slash in it.
    (authority.contains(':') && rest.contains('@'))
        || url.contains("?sig=")
        || url.contains("&sig=")
}

/// Returns the place of a `file://` URL. `rest` is the part after the scheme.
fn directory(url: &str, rest: &str) -> Result<StoreUrl, String> {
    match unescaped(rest) {
        Some(path) if path.starts_with('/') => {
            let bucket = path.trim_end_matches('/').to_owned();
            Ok(StoreUrl { service: Service::Directory, bucket, folder: String::new() })
        }
        _ => Err(format!("{url}: the URL of a folder has three slashes, file:///folder")),
    }
}

/// Whether the text can be a part of a host name, as buckets, Regions and accounts are.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric()) && is_word(text)
}

/// Returns the name of a bucket, if it is valid.
fn checked_bucket(name: &str) -> Result<String, String> {
    if is_name(name) {
        Ok(name.to_owned())
    } else {
        Err(format!("{name:?} is not a valid bucket name"))
    }
}

/// Returns the path without its outer slashes, if no segment is empty, `.` or `..`.
fn checked_folder(folder: &str) -> Result<String, String> {
    let folder = folder.trim_matches('/');
    let is_odd = |part: &str| matches!(part, "" | "." | "..");
    if !folder.is_empty() && folder.split('/').any(is_odd) {
        return Err(format!("{folder:?} is not a valid path in a store"));
    }
    Ok(folder.to_owned())
}

/// The text that a part of a URL stands for. `None` if it is not UTF-8.
fn unescaped(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&first, behind)) = rest.split_first() {
        let digits = behind.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        let escaped = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let is_escaped = first == b'%' && escaped.is_some();
        bytes.push(escaped.filter(|_| is_escaped).unwrap_or(first));
        rest = behind.get(if is_escaped { 2 } else { 0 }..)?;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(url: &str, expected: Result<(Service, &str, &str), &str>) {
        let found = StoreUrl::parse(url);
        let found = found.as_ref().map(|at| (at.service, &*at.bucket, &*at.folder));
        assert_eq!(found.map_err(|error| &**error), expected, "{url}");
    }

    #[test]
    fn a_url_names_a_place() {
        check("s3://bucket/a/b/", Ok((Service::S3, "bucket", "a/b")));
        check(" gs://bucket\n", Ok((Service::Google, "bucket", "")));
        check("az://box/a", Ok((Service::Azure, "box", "a")));
        check("file:///mnt/my%20backups/", Ok((Service::Directory, "/mnt/my backups", "")));
        check("file:///100%", Ok((Service::Directory, "/100%", "")));
    }

    #[test]
    fn what_people_write_instead_is_refused_with_the_right_form() {
        check(
            "/mnt/backups",
            Err(
                "\"/mnt/backups\" is not a store URL, such as s3://bucket/prefix; for a folder, put file:// before it",
            ),
        );
        check("", Err("\"\" is not a store URL, such as s3://bucket/prefix"));
        check(
            "file://backups",
            Err("file://backups: the URL of a folder has three slashes, file:///folder"),
        );
        check(
            "https://minio:9000/bucket",
            Err(
                "https://minio:9000/bucket: write s3://bucket/prefix, and give the server's address as the option aws_endpoint",
            ),
        );
        check(
            "ftp://a/b",
            Err("ftp://a/b: a store URL begins with s3://, gs://, az:// or file://"),
        );
        check("s3:///prefix", Err("\"\" is not a valid bucket name"));
        check("s3://bucket/a//b", Err("\"a//b\" is not a valid path in a store"));
        check("s3://bucket/../b", Err("\"../b\" is not a valid path in a store"));
    }

    #[test]
    fn another_bucket_of_a_directory_is_a_folder_in_it() {
        let check = |url: &str, expected: &str| {
            let other = StoreUrl::parse(url).unwrap().other("exports", "/a/").unwrap();
            assert_eq!(other.to_string(), expected);
        };
        check("s3://bucket/prefix", "s3://exports/a");
        check("file:///mnt/backups", "file:///mnt/backups/exports/a");
        let place = StoreUrl::parse("file:///mnt/backups").unwrap();
        for odd in ["..", "", "a/b", ".hidden"] {
            assert!(place.other(odd, "").is_err(), "{odd:?}");
        }
        assert!(place.other("exports", "../..").is_err());
    }
}

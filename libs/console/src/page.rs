//! Answers requests for the files of the page.

use bytes::Bytes;
use http::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use serde::Serialize;

use crate::files::FILES;

/// The page loads and calls nothing but its own origin, and no other page may frame it.
const POLICY: &str = "default-src 'self'; img-src 'self' data: blob:; frame-ancestors 'none'; \
                      base-uri 'none'; form-action 'none'";
const TEXT: &str = "text/plain; charset=utf-8";

/// What the page has to know of its server before it can sign a call. It reads this from `settings.json`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    /// The Region that the page puts into its signatures.
    pub region: String,
    /// Whether the endpoint verifies signatures.
    pub needs_key: bool,
    /// Whether the port that serves the page also serves the admin API.
    pub has_admin_api: bool,
    /// The host that the page signs in place of its own, where the server forwards calls to another endpoint.
    pub signed_host: Option<String>,
}

/// The answer to a request for `/console` or anything below it. `None` for other paths.
#[must_use]
pub fn answer(request: &Parts, settings: &Settings) -> Option<Response<Bytes>> {
    let path = request.uri.path().strip_prefix("/console")?;
    if path.is_empty() {
        // The page names its files relative to the folder.
        return Some(refer(StatusCode::TEMPORARY_REDIRECT, LOCATION, "console/"));
    }
    let name = path.strip_prefix('/')?;
    if request.method != Method::GET && request.method != Method::HEAD {
        return Some(refer(StatusCode::METHOD_NOT_ALLOWED, ALLOW, "GET, HEAD"));
    }
    let name = if name.is_empty() { "index.html" } else { name };
    let body = match name {
        "settings.json" => serde_json::to_vec(settings).ok().map(Bytes::from),
        _ => FILES.iter().find(|file| file.0 == name).map(|file| Bytes::from_static(file.1)),
    };
    Some(match body.zip(content_type(name)) {
        Some((body, content_type)) => respond(StatusCode::OK, content_type, body),
        None => respond(StatusCode::NOT_FOUND, TEXT, Bytes::from_static(b"not found\n")),
    })
}

fn content_type(name: &str) -> Option<&'static str> {
    match name.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        "json" => Some("application/json"),
        _ => None,
    }
}

/// An answer without a body, whose header says what to ask instead.
fn refer(status: StatusCode, header: HeaderName, value: &'static str) -> Response<Bytes> {
    let mut response = respond(status, TEXT, Bytes::new());
    response.headers_mut().insert(header, HeaderValue::from_static(value));
    response
}

fn respond(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [
        (CONTENT_TYPE, content_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        // After an upgrade the browser must not mix files of two versions.
        (CACHE_CONTROL, "no-cache"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use http::Request;

    use super::*;

    fn ask(method: Method, path: &str) -> Option<Response<Bytes>> {
        let settings = Settings {
            region: "berlin-1".to_owned(),
            needs_key: true,
            has_admin_api: false,
            signed_host: None,
        };
        let request = Request::builder().method(method).uri(path).body(()).unwrap();
        answer(&request.into_parts().0, &settings)
    }

    fn files_in(folder: &Path) -> Vec<PathBuf> {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
    }

    #[test]
    fn every_file_of_the_folder_is_served_as_it_is() {
        let assets = Path::new(env!("STATOR_WORKSPACE")).join("libs/console/assets");
        let files = files_in(&assets);
        for file in &files {
            let path = format!("/console/{}", file.strip_prefix(&assets).unwrap().display());
            let response = ask(Method::GET, &path).unwrap();
            assert_eq!(response.status(), StatusCode::OK, "{path} is missing in files.rs");
            assert!(*response.body() == std::fs::read(file).unwrap(), "{path}");
            assert_eq!(response.headers()[CONTENT_SECURITY_POLICY], POLICY);
        }
        assert_eq!(files.len(), FILES.len());
    }

    #[test]
    fn only_paths_of_the_console_are_answered() {
        let status = |method, path| ask(method, path).map(|response| response.status().as_u16());
        assert_eq!(status(Method::GET, "/console/"), Some(200));
        assert_eq!(status(Method::GET, "/console"), Some(307));
        assert_eq!(status(Method::GET, "/console/../Cargo.toml"), Some(404));
        assert_eq!(status(Method::POST, "/console/"), Some(405));
        assert_eq!(status(Method::GET, "/consoles"), None);
        assert_eq!(status(Method::GET, "/"), None);
    }

    #[test]
    fn the_settings_are_spelled_as_the_page_reads_them() {
        assert_eq!(
            ask(Method::GET, "/console/settings.json").unwrap().body(),
            r#"{"region":"berlin-1","needsKey":true,"hasAdminApi":false,"signedHost":null}"#
        );
    }
}

//! Tells the console's own calls from those that another website makes a browser send.

use std::net::IpAddr;

use http::HeaderMap;
use http::header::{HOST, ORIGIN};
use http::uri::Authority;

/// Whether a browser sends the request for a page of another origin. Requests of other programs have no `Origin`.
#[must_use]
pub fn is_from_other_site(headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(ORIGIN) else { return false };
    let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    match (origin, host(headers)) {
        (Some((_, origin)), Some(host)) => !origin.eq_ignore_ascii_case(host),
        _ => true,
    }
}

/// Whether `Host` is `localhost` or a loopback address.
///
/// A website can point its own name at 127.0.0.1, and the browser then takes a local server for that website. So a server that
/// verifies no signature has to check the name.
#[must_use]
pub fn names_this_machine(headers: &HeaderMap) -> bool {
    let Some(authority) = host(headers).and_then(|host| host.parse::<Authority>().ok()) else {
        return false;
    };
    let name = authority.host().trim_matches(['[', ']']);
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn host(headers: &HeaderMap) -> Option<&str> {
    headers.get(HOST)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(host: &str, origin: Option<&str>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host.parse().unwrap());
        headers.extend(origin.map(|origin| (ORIGIN, origin.parse().unwrap())));
        headers
    }

    #[test]
    fn only_the_own_page_and_programs_are_not_from_another_site() {
        let check = |origin, expected| {
            let headers = headers("127.0.0.1:8000", origin);
            assert_eq!(is_from_other_site(&headers), expected, "{origin:?}");
        };
        check(None, false);
        check(Some("http://127.0.0.1:8000"), false);
        check(Some("http://127.0.0.1:3000"), true);
        check(Some("http://127.0.0.1:8000.example.org"), true);
        check(Some("null"), true);
    }

    #[test]
    fn a_name_that_only_points_at_this_machine_does_not_count() {
        for host in ["localhost", "LOCALHOST:1", "127.0.0.1:8000", "127.0.0.2", "[::1]:8000"] {
            assert!(names_this_machine(&headers(host, None)), "{host}");
        }
        for host in ["example.org:8000", "127.0.0.1.example.org", "localhost.example.org", ""] {
            assert!(!names_this_machine(&headers(host, None)), "{host}");
        }
        assert!(!names_this_machine(&HeaderMap::new()));
    }
}

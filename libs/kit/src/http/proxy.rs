//! Outbound HTTP proxies, as the variables `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` name them.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use http::uri::Scheme;
use http::{HeaderValue, Uri};
use hyper_util::client::proxy::matcher::Matcher;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The longest answer to CONNECT.
const ANSWER_BYTES_MAX: usize = 8 * 1024;
/// Domains that never use a proxy, because a proxy cannot resolve them.
const LOCAL_DOMAINS: [&str; 3] = [".localhost", ".svc", ".cluster.local"];

/// Chooses the proxy for a URL. The default uses none.
#[derive(Clone, Debug, Default)]
pub struct Proxies(Option<Arc<Rules>>);

#[derive(Debug)]
struct Rules {
    matcher: Matcher,
    /// The entries of `NO_PROXY` in lower case. The matcher ignores those with a port.
    exempt: Vec<String>,
}

/// The proxy for one URL.
pub(super) struct Proxy {
    pub(super) uri: Uri,
    /// The value of `Proxy-Authorization`, if the proxy's URL has a user.
    pub(super) authorization: Option<HeaderValue>,
}

impl Proxies {
    /// Reads the variables. As in botocore and curl, a name in lower case takes precedence.
    /// Loopback addresses and the names of Kubernetes Services never use a proxy.
    #[must_use]
    pub fn of_environment() -> Self {
        Self::of_variables(|name| std::env::var(name).ok())
    }

    fn of_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        // Under CGI, a client's header `Proxy` arrives as `HTTP_PROXY`.
        let is_cgi = lookup("REQUEST_METHOD").is_some();
        let variable = |name: &str| {
            let upper = || lookup(&name.to_uppercase()).filter(|_| !is_cgi || name != "http_proxy");
            lookup(name).or_else(upper).unwrap_or_default()
        };
        let no_proxy = variable("no_proxy").to_ascii_lowercase();
        let exempt = Vec::from_iter(
            no_proxy.split(',').map(|entry| entry.trim().trim_start_matches('.').to_owned()),
        );
        // The matcher applies `*` only to names.
        if exempt.iter().any(|entry| entry == "*") {
            return Self(None);
        }
        let builder = Matcher::builder().all(variable("all_proxy")).no(no_proxy);
        let matcher = builder.http(variable("http_proxy")).https(variable("https_proxy")).build();
        Self(Some(Arc::new(Rules { matcher, exempt })))
    }

    pub(super) fn of(&self, uri: &Uri) -> Option<Proxy> {
        let Rules { matcher, exempt } = &**self.0.as_ref()?;
        let found = matcher.intercept(uri).filter(|_| !uri.host().is_some_and(is_local))?;
        if let (Some(host), Some(port)) = (uri.host(), uri.port_u16()) {
            let address = format!(".{}:{port}", host.to_ascii_lowercase());
            if exempt.iter().any(|entry| address.ends_with(&format!(".{entry}"))) {
                return None;
            }
        }
        Some(Proxy { uri: found.uri().clone(), authorization: found.basic_auth().cloned() })
    }
}

impl Proxy {
    /// Returns the host and port to connect to.
    ///
    /// # Errors
    /// The proxy speaks SOCKS or TLS.
    pub(super) fn address(&self) -> io::Result<String> {
        match self.uri.host().filter(|_| self.uri.scheme() == Some(&Scheme::HTTP)) {
            Some(host) => Ok(format!("{host}:{}", self.uri.port_u16().unwrap_or(80))),
            None => Err(io::Error::other("its URL must begin with http://")),
        }
    }

    /// Asks the proxy at the other end of `stream` for a tunnel to `target`, which is a host and a port.
    pub(super) async fn open_tunnel(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        target: &str,
    ) -> io::Result<()> {
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n").into_bytes();
        if let Some(value) = &self.authorization {
            request.extend([b"Proxy-Authorization: ", value.as_bytes(), b"\r\n"].concat());
        }
        request.extend(b"\r\n");
        stream.write_all(&request).await?;
        let mut answer = Vec::new();
        // Byte by byte, because what follows the header belongs to the tunnel.
        while !answer.ends_with(b"\r\n\r\n") && answer.len() < ANSWER_BYTES_MAX {
            answer.push(stream.read_u8().await?);
        }
        let status = answer.split(u8::is_ascii_whitespace).nth(1);
        match status.and_then(|digits| http::StatusCode::from_bytes(digits).ok()) {
            Some(status) if status.is_success() => Ok(()),
            Some(status) => Err(io::Error::other(format!("it answers CONNECT with {status}"))),
            None => Err(io::Error::other("it does not answer in HTTP")),
        }
    }

    /// Adds the proxy's URL to an error. The URL has no password.
    pub(super) fn blame(&self, error: &io::Error) -> io::Error {
        io::Error::other(format!("the proxy {} fails: {error}", self.uri))
    }
}

fn is_local(host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost"
        || address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
        || LOCAL_DOMAINS.iter().any(|domain| host.ends_with(domain))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies() -> Proxies {
        of("ALL_PROXY=http://ann:secret@proxy.test:3128 NO_PROXY=inner.test")
    }

    fn of(variables: &str) -> Proxies {
        let pairs = || variables.split(' ').filter_map(|pair| pair.split_once('='));
        Proxies::of_variables(|name| {
            pairs().find(|(it, _)| *it == name).map(|(_, it)| it.to_owned())
        })
    }

    #[test]
    fn the_variables_have_the_precedence_and_the_exemptions_of_botocore() {
        for (variables, url, expected) in [
            ("HTTP_PROXY=upper http_proxy=lower", "http://db.test", Some("lower")),
            ("HTTP_PROXY=upper http_proxy=", "http://db.test", None),
            ("HTTP_PROXY=upper REQUEST_METHOD=GET", "http://db.test", None),
            ("HTTP_PROXY=p NO_PROXY=*", "http://10.0.0.1:8000", None),
            ("HTTP_PROXY=p NO_PROXY=db.test no_proxy=other.test", "http://db.test", Some("p")),
            ("HTTP_PROXY=p NO_PROXY=a,.DB.test:8000", "http://a.db.test:8000", None),
            ("HTTP_PROXY=p NO_PROXY=db.test:8000", "http://db.test:8001", Some("p")),
            ("HTTP_PROXY=p NO_PROXY=10.0.0.1:8000", "http://110.0.0.1:8000", Some("p")),
        ] {
            let proxy = of(variables).of(&Uri::from_static(url));
            assert_eq!(proxy.as_ref().and_then(|it| it.uri.host()), expected, "{variables}");
        }
    }

    #[test]
    fn local_and_excepted_hosts_use_no_proxy() {
        for (url, is_proxied) in [
            ("https://dynamodb.test", true),
            ("http://10.0.0.1:8000", true),
            ("https://db.inner.test", false),
            ("http://127.0.0.1:8000", false),
            ("http://[::1]:8000", false),
            ("https://LOCALHOST", false),
            ("http://default.shop.svc:8000", false),
            ("http://default.shop.svc.cluster.local.", false),
        ] {
            assert_eq!(proxies().of(&Uri::from_static(url)).is_some(), is_proxied, "{url}");
        }
    }

    #[tokio::test]
    async fn a_refused_tunnel_names_the_status_and_no_password() {
        let proxy = proxies().of(&Uri::from_static("https://dynamodb.test")).unwrap();
        let (mut near, mut far) = tokio::io::duplex(1024);
        far.write_all(b"HTTP/1.1 407 Who\r\nA: b\r\n\r\n").await.unwrap();
        let error = proxy.open_tunnel(&mut near, "dynamodb.test:443").await.unwrap_err();
        let text = proxy.blame(&error).to_string();
        assert!(text.contains("proxy.test:3128") && text.contains("407"), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}

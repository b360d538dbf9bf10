//! The addresses of the upstream, and which of them get requests (ADR 0096).
//!
//! An endpoint is *healthy* until one of its requests ends without a good answer, or waits for one too long. It then gets no
//! requests until it has answered a probe. So a false suspicion costs nothing, and a failing endpoint fails no more clients.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use http::Uri;
use tracing::{info, warn};

pub struct Endpoints {
    /// Never empty.
    all: Vec<Endpoint>,
    /// Counts the choices, so that equal endpoints take turns.
    turn: AtomicUsize,
}

struct Endpoint {
    uri: Uri,
    is_healthy: AtomicBool,
    in_flight: AtomicUsize,
}

/// A request in flight. If it is dropped before [`Attempt::answered`], its endpoint is suspected.
pub(super) struct Attempt<'e> {
    endpoints: &'e Endpoints,
    endpoint: &'e Endpoint,
    is_answered: bool,
}

impl Endpoints {
    pub fn new(first: Uri, others: Vec<Uri>) -> Self {
        let endpoint = |uri| Endpoint {
            uri,
            is_healthy: AtomicBool::new(true),
            in_flight: AtomicUsize::new(0),
        };
        let all = std::iter::once(first).chain(others).map(endpoint).collect();
        Self { all, turn: AtomicUsize::new(0) }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the healthy endpoint with the fewest requests in flight. If none is healthy, all take turns.
    pub(super) fn choose(&self) -> &Uri {
        let load = |endpoint: &&Endpoint| match endpoint.is_healthy() {
            true => endpoint.in_flight.load(Ordering::Relaxed),
            false => usize::MAX,
        };
        let first = self.turn.fetch_add(1, Ordering::Relaxed) % self.len();
        let in_turn = self.all.iter().cycle().skip(first).take(self.len());
        &in_turn.min_by_key(load).expect("there is an endpoint").uri
    }

    /// Returns the first healthy endpoint, for polls, which should keep asking the same one.
    pub(super) fn steady(&self) -> &Uri {
        let healthy = self.all.iter().find(|endpoint| endpoint.is_healthy());
        healthy.map_or_else(|| self.choose(), |endpoint| &endpoint.uri)
    }

    /// Returns the endpoints that get no requests now.
    pub fn suspected(&self) -> Vec<Uri> {
        let suspected = self.all.iter().filter(|endpoint| !endpoint.is_healthy());
        suspected.map(|endpoint| endpoint.uri.clone()).collect()
    }

    /// Begins a request to the endpoint that `uri` names.
    pub(super) fn attempt(&self, uri: &Uri) -> Attempt<'_> {
        let endpoint = self.named(uri);
        endpoint.in_flight.fetch_add(1, Ordering::Relaxed);
        Attempt { endpoints: self, endpoint, is_answered: false }
    }

    /// Sends later requests to other endpoints than that of `uri`.
    pub(super) fn suspect(&self, uri: &Uri) {
        self.attempt(uri).suspect();
    }

    /// Records that the endpoint has answered a probe.
    pub(super) fn restore(&self, uri: &Uri) {
        if !self.named(uri).is_healthy.swap(true, Ordering::Relaxed) {
            info!(endpoint = %uri, "an endpoint of the upstream gets requests again");
        }
    }

    fn named(&self, uri: &Uri) -> &Endpoint {
        let named = self.all.iter().find(|endpoint| endpoint.uri.authority() == uri.authority());
        named.expect("every request goes to an endpoint")
    }
}

impl Endpoint {
    fn is_healthy(&self) -> bool {
        self.is_healthy.load(Ordering::Relaxed)
    }
}

impl Attempt<'_> {
    /// Ends the request with an answer that is no server error.
    pub(super) fn answered(mut self) {
        self.is_answered = true;
    }

    /// Sends later requests to other endpoints. A single endpoint is never suspected.
    pub(super) fn suspect(&self) {
        if self.endpoints.len() > 1 && self.endpoint.is_healthy.swap(false, Ordering::Relaxed) {
            warn!(endpoint = %self.endpoint.uri, "an endpoint of the upstream gets no requests until it answers a probe");
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.endpoint.in_flight.fetch_sub(1, Ordering::Relaxed);
        if !self.is_answered {
            self.suspect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> (Endpoints, [Uri; 3]) {
        let uris = ["http://a", "http://b", "http://c"].map(Uri::from_static);
        (Endpoints::new(uris[0].clone(), uris[1..].to_vec()), uris)
    }

    fn chosen(endpoints: &Endpoints) -> String {
        let mut hosts = Vec::from_iter((0..6).map(|_| endpoints.choose().host().unwrap()));
        hosts.sort_unstable();
        hosts.dedup();
        hosts.concat()
    }

    #[test]
    fn requests_are_spread_over_the_endpoints_that_answer_and_are_not_busy() {
        let (endpoints, [a, b, _]) = three();
        assert_eq!(chosen(&endpoints), "abc");
        let waiting = endpoints.attempt(&a);
        assert_eq!(chosen(&endpoints), "bc");
        waiting.answered();

        drop(endpoints.attempt(&b));
        endpoints.attempt(&b).answered();
        assert_eq!(chosen(&endpoints), "ac", "only a probe brings it back");
        endpoints.restore(&b);
        assert_eq!(chosen(&endpoints), "abc");
    }

    #[test]
    fn without_a_healthy_endpoint_all_are_tried() {
        let (endpoints, uris) = three();
        uris.iter().for_each(|uri| drop(endpoints.attempt(uri)));
        assert_eq!((chosen(&endpoints), endpoints.suspected()), ("abc".to_owned(), uris.to_vec()));
    }
}

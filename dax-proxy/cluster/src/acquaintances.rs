//! What this node knows of its peers' settings and claims, without I/O (ADR 0095).
//!
//! A *rival* is a peer that chooses the primary in another way, and that is the primary or may become it. Two elections cannot
//! exclude each other through a lease, so no node becomes the primary while it knows a rival.

use std::collections::BTreeMap;

use super::message::{Claim, Greeting, Profile, Settings};

pub(super) struct Acquaintances {
    own: Settings,
    /// The fixed primary, if this node has no lease.
    fixed: Option<String>,
    /// By name. Callers pass only names of peers.
    known: BTreeMap<String, Acquaintance>,
}

#[derive(Clone, PartialEq, Eq)]
struct Acquaintance {
    /// Its claim under another election than this node's.
    rivalry: Claim,
    /// Describes the settings that differ.
    difference: Option<String>,
}

impl Acquaintances {
    pub(super) fn new(own: Settings) -> Self {
        Self { own, fixed: None, known: BTreeMap::new() }
    }

    pub(super) fn own(&self) -> &Settings {
        &self.own
    }

    pub(super) fn set_fixed(&mut self, primary: String) {
        self.fixed = Some(primary);
    }

    /// Records a peer's profile. Returns a difference in the settings that was not known before.
    pub(super) fn introduced(&mut self, peer: &Profile) -> Option<String> {
        let (own, theirs) = (&self.own, &peer.settings);
        let is_other = own.election != theirs.election;
        // A flag that only one of the two knows belongs to a later release.
        let flags = own.flags.iter().filter_map(|(flag, value)| {
            let other = theirs.flags.get(flag).filter(|other| *other != value)?;
            Some(format!("{} has {flag} {other}, and this node has {value}", peer.name))
        });
        let election =
            || format!("{} has {}, and this node has {}", peer.name, theirs.election, own.election);
        let all = Vec::from_iter(is_other.then(election).into_iter().chain(flags));
        let difference = (!all.is_empty()).then(|| all.join("; "));
        let rivalry = if is_other { peer.claim } else { Claim::None };
        self.record(&peer.name, Acquaintance { rivalry, difference })
    }

    /// As [`Self::introduced`], for a peer of release 0.5 or 0.4, which does not tell its settings.
    pub(super) fn greeted(&mut self, name: &str, greeting: Greeting) -> Option<String> {
        let is_rival = greeting.is_holder
            && match &self.fixed {
                Some(primary) => primary != name,
                // It is the primary without ever having written a lease.
                None => !greeting.may_hold,
            };
        let difference = || format!("{name} is the primary, but not by {}", self.own.election);
        let rivalry = if is_rival { Claim::Primary } else { Claim::None };
        self.record(name, Acquaintance { rivalry, difference: is_rival.then(difference) })
    }

    /// Forgets a peer that does not run.
    pub(super) fn forget(&mut self, name: &str) {
        self.known.remove(name);
    }

    /// Returns the rival with the strongest claim.
    pub(super) fn rival(&self) -> Option<(String, Claim)> {
        let rivals = self.known.iter().filter(|(_, known)| known.rivalry > Claim::None);
        rivals
            .max_by_key(|(_, known)| known.rivalry)
            .map(|(name, known)| (name.clone(), known.rivalry))
    }

    /// Returns the differences of each peer that has any.
    pub(super) fn differences(&self) -> Vec<String> {
        self.known.values().filter_map(|known| known.difference.clone()).collect()
    }

    fn record(&mut self, name: &str, known: Acquaintance) -> Option<String> {
        let before = self.known.insert(name.to_owned(), known.clone());
        known
            .difference
            .filter(|now| before.is_none_or(|before| before.difference.as_ref() != Some(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(election: &str, ttl: &str) -> Settings {
        let flags = [("--item-ttl-millis".to_owned(), ttl.to_owned())].into();
        Settings { election: election.to_owned(), flags }
    }

    fn profile(settings: Settings, claim: Claim) -> Profile {
        Profile { name: "b".to_owned(), settings, claim, is_warm: true }
    }

    #[test]
    fn another_ttl_is_reported_once_and_makes_no_rival() {
        let mut peers = Acquaintances::new(settings("--lease x", "1"));
        let peer = profile(settings("--lease x", "2"), Claim::Primary);
        let difference = "b has --item-ttl-millis 2, and this node has 1";
        assert_eq!(peers.introduced(&peer).as_deref(), Some(difference));
        assert_eq!(peers.introduced(&peer), None);
        assert_eq!((peers.rival(), peers.differences()), (None, vec![difference.to_owned()]));

        peers.introduced(&profile(settings("--lease x", "1"), Claim::None));
        assert!(peers.differences().is_empty());
    }

    #[test]
    fn a_peer_with_another_election_is_a_rival_only_while_it_has_a_claim() {
        let mut peers = Acquaintances::new(settings("--lease x", "1"));
        peers.introduced(&profile(settings("--lease y", "1"), Claim::Candidate));
        assert_eq!(peers.rival(), Some(("b".to_owned(), Claim::Candidate)));
        peers.introduced(&profile(settings("--lease y", "1"), Claim::None));
        assert_eq!((peers.rival(), peers.differences().len()), (None, 1));
    }

    #[test]
    fn an_older_release_is_a_rival_if_its_greeting_shows_another_election() {
        let is_rival = |fixed: Option<&str>, may_hold| {
            let mut peers = Acquaintances::new(Settings::default());
            fixed.into_iter().for_each(|primary| peers.set_fixed(primary.to_owned()));
            peers.greeted("b", Greeting { is_stopping: false, is_holder: true, may_hold });
            peers.rival().is_some()
        };
        assert_eq!([is_rival(None, false), is_rival(None, true)], [true, false]);
        assert_eq!([is_rival(Some("a"), true), is_rival(Some("b"), false)], [true, false]);
    }
}

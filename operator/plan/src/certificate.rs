//! Decides when a certificate and its authority are renewed, and in which order.
//!
//! Clients never see a certificate before they trust its authority. So a new authority is introduced in three steps: `ca.crt`
//! gets it beside the old one, then it signs the certificate, then the old one is removed from `ca.crt`. Between the steps all
//! readers have time to read the last change. A new certificate by the same authority takes one step.

use std::time::{Duration, SystemTime};

use stator_kit::tls::CertificateFacts;

/// The time between two steps. Nodes and the API server read a change within minutes; people who have copied `ca.crt` to their
/// clients need longer.
pub const SETTLING: Duration = Duration::from_secs(30 * 86_400);

/// The authorities that a reader of `ca.crt` trusts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Not the one that signs new certificates.
    Others,
    /// The one that signs new certificates, and others.
    Both,
    /// Only the one that signs new certificates.
    Alone,
}

impl Trust {
    /// Looks for `authority` in `bundle`; both are in PEM.
    pub fn of(bundle: &str, authority: &str) -> Self {
        let (bundle, authority) = (bundle.trim(), authority.trim());
        if bundle == authority {
            Self::Alone
        } else if bundle.contains(authority) {
            Self::Both
        } else {
            Self::Others
        }
    }
}

/// A certificate and its surroundings.
#[derive(Clone, Copy, Debug)]
pub struct Held<'a> {
    /// The authority that signs new certificates.
    pub authority: &'a CertificateFacts,
    /// The certificate that clients see.
    pub certificate: &'a CertificateFacts,
    /// The hosts that the certificate must be valid for.
    pub host_names: &'a [String],
    /// The authorities that clients trust.
    pub trust: Trust,
    /// When the last step of a renewal was taken.
    pub changed: Option<SystemTime>,
}

/// The next write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// None.
    Keep,
    /// Adds the authority to `ca.crt`.
    Trust,
    /// Replaces the certificate by a new one that the authority signs.
    Sign,
    /// Removes all other authorities from `ca.crt`.
    Forget,
}

/// Returns the next step of a renewal, or [`Step::Keep`] if none is due at `now`.
pub fn next_step(held: &Held<'_>, now: SystemTime) -> Step {
    let Held { authority, certificate, host_names, trust, changed } = held;
    let lacks_host = host_names.iter().any(|host| !certificate.host_names.contains(host));
    let is_settled = changed.is_none_or(|changed| now >= changed + SETTLING);
    if *trust == Trust::Others {
        Step::Trust
    } else if !certificate.is_signed_by(authority) {
        // Clients refuse an expired certificate in any case, so waiting helps nobody.
        if is_settled || now >= certificate.end { Step::Sign } else { Step::Keep }
    } else if lacks_host || is_due(certificate, now) {
        Step::Sign
    } else if *trust == Trust::Both && is_settled {
        Step::Forget
    } else {
        Step::Keep
    }
}

/// Whether two thirds of the certificate's lifetime are over.
pub fn is_due(certificate: &CertificateFacts, now: SystemTime) -> bool {
    let life = certificate.end.duration_since(certificate.start);
    now >= certificate.start + life.unwrap_or_default() / 3 * 2
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use stator_kit::tls::issue::CertificateAuthority;

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);
    const YEAR: Duration = Duration::from_secs(365 * 86_400);

    #[test]
    fn the_steps_follow_from_dates_and_trust() {
        let start = UNIX_EPOCH + 50 * YEAR;
        let authority = |at| CertificateAuthority::new("test", at).unwrap();
        let (old, new) = (authority(start), authority(start + 7 * YEAR));
        let facts = |pem: &str| CertificateFacts::read(pem).unwrap();
        let signed = |authority: &CertificateAuthority, at| {
            let issued = authority.issue_server_client("node", &[], &[], at);
            facts(&issued.unwrap().0)
        };
        let (by_old, by_new) = (signed(&old, start), signed(&new, start + 7 * YEAR));
        let (old, new) = (facts(old.certificate_pem()), facts(new.certificate_pem()));
        let seven = 7 * YEAR;
        // The authority, the certificate, the trusted authorities, the time of the last step and the present time.
        let cases = [
            (&old, &by_old, Trust::Alone, None, YEAR, Step::Keep),
            (&old, &by_old, Trust::Alone, None, 6 * YEAR, Step::Keep),
            (&old, &by_old, Trust::Alone, None, seven, Step::Sign),
            (&new, &by_old, Trust::Others, None, seven, Step::Trust),
            (&new, &by_old, Trust::Others, Some(seven), seven, Step::Trust),
            (&new, &by_old, Trust::Both, Some(seven), seven + 29 * DAY, Step::Keep),
            (&new, &by_old, Trust::Both, Some(seven), seven + 30 * DAY, Step::Sign),
            (&new, &by_new, Trust::Both, Some(seven), seven + 29 * DAY, Step::Keep),
            (&new, &by_new, Trust::Both, Some(seven), seven + 30 * DAY, Step::Forget),
            (&new, &by_new, Trust::Alone, Some(seven), seven + 60 * DAY, Step::Keep),
            // After years without an operator the certificate has expired, and nobody waits.
            (&new, &by_old, Trust::Both, Some(10 * YEAR), 10 * YEAR + DAY, Step::Sign),
        ];
        for (authority, certificate, trust, changed, now, expected) in cases {
            let held = Held {
                host_names: &[],
                authority,
                certificate,
                trust,
                changed: changed.map(|changed| start + changed),
            };
            let days = now.as_secs() / DAY.as_secs();
            assert_eq!(next_step(&held, start + now), expected, "{trust:?}, day {days}");
        }
    }

    #[test]
    fn a_bundle_says_who_is_trusted() {
        for (bundle, trust) in [
            ("new\n", Trust::Alone),
            ("old\nnew", Trust::Both),
            ("old\n", Trust::Others),
            ("", Trust::Others),
        ] {
            assert_eq!(Trust::of(bundle, "new\n"), trust, "{bundle:?}");
        }
    }
}

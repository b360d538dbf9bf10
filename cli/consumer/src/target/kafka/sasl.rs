//! The client's messages of SASL: PLAIN (RFC 4616) and SCRAM (RFC 5802). Like Kafka, it does not normalise passwords.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::target::secret::Secret;

/// Kafka allows 4,096 to 16,384. Fewer would weaken the proof, and many more would hold up a thread.
const ITERATIONS: RangeInclusive<u32> = 4_096..=65_536;

/// It has no `Debug`, because it holds the password.
pub(super) struct Credentials {
    pub(super) mechanism: Mechanism,
    username: String,
    password: String,
}

#[derive(Clone, Copy)]
pub(super) enum Mechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

/// One exchange of SCRAM.
pub(super) struct Scram<'a> {
    credentials: &'a Credentials,
    nonce: String,
    mac: hmac::Algorithm,
    derivation: pbkdf2::Algorithm,
}

impl Credentials {
    pub(super) fn of(secret: &Secret) -> Result<Self> {
        let file = |name: &str| {
            let value = secret.get(name).filter(|value| !value.is_empty()).cloned();
            value.with_context(|| format!("CredentialsDir has no file {name}, or it is empty"))
        };
        let mechanism = match secret.get("mechanism").map(|name| name.to_uppercase()).as_deref() {
            Some("PLAIN") => Mechanism::Plain,
            Some("SCRAM-SHA-256") => Mechanism::ScramSha256,
            Some("SCRAM-SHA-512") | None => Mechanism::ScramSha512,
            Some(_) => bail!("mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"),
        };
        Ok(Self { mechanism, username: file("username")?, password: file("password")? })
    }

    pub(super) fn plain(&self) -> String {
        format!("\0{}\0{}", self.username, self.password)
    }
}

impl Mechanism {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

impl<'a> Scram<'a> {
    /// `None` for another mechanism.
    pub(super) fn new(credentials: &'a Credentials, nonce: String) -> Option<Self> {
        let (mac, derivation) = match credentials.mechanism {
            Mechanism::Plain => return None,
            Mechanism::ScramSha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Mechanism::ScramSha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        };
        Some(Self { credentials, nonce, mac, derivation })
    }

    pub(super) fn first_message(&self) -> String {
        format!("n,,{}", self.name_and_nonce())
    }

    /// Returns the message with the proof, and the signature with which the broker has to answer.
    pub(super) fn final_message(&self, challenge: &str) -> Result<(String, String)> {
        let mut attributes = challenge.split(',');
        let mut next = |name: &str| {
            let value = attributes.next().and_then(|attribute| attribute.strip_prefix(name));
            value.context("the challenge is malformed")
        };
        let (nonce, salt, iterations) = (next("r=")?, next("s=")?, next("i=")?);
        ensure!(nonce.starts_with(&self.nonce), "the challenge has another nonce");
        let iterations = iterations.parse::<NonZeroU32>().ok();
        let iterations = iterations
            .filter(|count| ITERATIONS.contains(&count.get()))
            .with_context(|| format!("the challenge's iterations are not in {ITERATIONS:?}"))?;
        let hash = self.mac.digest_algorithm();
        let mut salted = vec![0; hash.output_len()];
        let password = self.credentials.password.as_bytes();
        pbkdf2::derive(self.derivation, iterations, &BASE64.decode(salt)?, password, &mut salted);

        let sign = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(self.mac, key), text);
        // "biws" is "n,," in Base64: there is no channel binding.
        let message = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{message}", self.name_and_nonce());
        let client_key = sign(&salted, b"Client Key");
        let mask = sign(digest::digest(hash, client_key.as_ref()).as_ref(), transcript.as_bytes());
        let proof = client_key.as_ref().iter().zip(mask.as_ref()).map(|(key, mask)| key ^ mask);
        let proof = BASE64.encode(proof.collect::<Vec<u8>>());
        let signature = sign(sign(&salted, b"Server Key").as_ref(), transcript.as_bytes());
        Ok((format!("{message},p={proof}"), format!("v={}", BASE64.encode(signature))))
    }

    fn name_and_nonce(&self) -> String {
        let name = self.credentials.username.replace('=', "=3D").replace(',', "=2C");
        format!("n={name},r={}", self.nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";

    fn credentials(username: &str) -> Credentials {
        let (username, password) = (username.to_owned(), "pencil".to_owned());
        Credentials { mechanism: Mechanism::ScramSha256, username, password }
    }

    #[test]
    fn scram_follows_the_example_of_rfc_7677() {
        let credentials = credentials("user");
        let scram = Scram::new(&credentials, NONCE.to_owned()).unwrap();
        assert_eq!(scram.first_message(), format!("n,,n=user,r={NONCE}"));
        let nonce = format!("{NONCE}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (message, signature) = scram.final_message(&challenge).unwrap();
        let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(message, format!("c=biws,r={nonce},p={proof}"));
        assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn names_are_escaped_and_odd_challenges_refused() {
        let credentials = credentials("a=b,c");
        let scram = Scram::new(&credentials, "n".to_owned()).unwrap();
        assert_eq!(scram.first_message(), "n,,n=a=3Db=2Cc,r=n");
        for challenge in ["", "r=x,s=YQ==,i=4096", "r=nx,s=YQ==,i=1", "r=nx,s=YQ==,i=999999999"] {
            assert!(scram.final_message(challenge).is_err(), "{challenge}");
        }
    }
}

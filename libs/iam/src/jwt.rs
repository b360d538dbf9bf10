//! Verifies web identity tokens (RFC 7519) with the stored keys of their provider (RFC 7517).

use std::collections::BTreeMap;

use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stator_policy::{ACCESS_TOKEN_CLAIMS, CLAIMS};

use crate::entity::{Entity, EntityKind};
use crate::error::{Result, check_quota, ensure, error};
use crate::{Directory, WebIdentity};

const KEYS_MAX: usize = 100;
/// Bounds the work for an unsigned request whose token names no key.
const VERIFICATIONS_MAX: usize = 8;
/// The issuer's clock may be ahead by this much.
const SKEW_SECONDS: f64 = 60.0;
/// An entry of a provider's client ids with this prefix accepts the tokens that were issued to that client, whatever their audience.
const ISSUED_TO: &str = "issued-to:";
const NOT_A_JWT: &str = "The ID Token provided is not a valid JWT. (You may see this error if you sent an Access Token)";
const NOT_VALIDATED: &str = "The web identity token provided could not be validated. \
    See the AssumeRoleWithWebIdentity documentation for requirements.";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PublicKey {
    kid: Option<String>,
    alg: Option<String>,
    /// `RSA`, `P-256` or `P-384`.
    family: String,
    /// `n` and `e`, or `x` and `y`, in base64url.
    components: [String; 2],
}

/// Skips keys of other types and uses, as RFC 7517 asks. An empty set revokes all keys.
pub(crate) fn parse_key_set(text: &str) -> Result<Vec<PublicKey>> {
    check_quota("BytesPerKeySet", text.len(), Directory::ROW_BYTES_MAX)?;
    let json: Value = serde_json::from_slice(text.as_bytes()).unwrap_or_default();
    let given = json
        .get("keys")
        .and_then(Value::as_array)
        .ok_or_else(|| error!(InvalidInput, "Keys must be a JSON Web Key Set."))?;
    check_quota("KeysPerOpenIdConnectProvider", given.len(), KEYS_MAX)?;
    ensure!(
        given.iter().all(|key| key.get("d").is_none()),
        InvalidInput,
        "The key set contains a private key."
    );
    let mut keys: Vec<_> = given.iter().filter_map(PublicKey::parse).collect();
    ensure!(
        given.is_empty() || !keys.is_empty(),
        InvalidInput,
        "The key set has no signing key for P-256, P-384 or RSA with 2048 to 8192 bits."
    );
    keys.sort();
    Ok(keys)
}

/// Returns one identity for each of the provider's client ids that accepts the token.
pub(crate) fn verify(directory: &Directory, token: &str, now: u64) -> Result<Vec<WebIdentity>> {
    let jwt =
        Jwt::parse(token.trim()).ok_or_else(|| error!(InvalidIdentityToken, "{NOT_A_JWT}"))?;
    ensure!(
        !jwt.algorithm.eq_ignore_ascii_case("none"),
        InvalidIdentityToken,
        "We don't accept unsigned JWTs"
    );
    let missing = |name| error!(InvalidIdentityToken, "Missing a required claim: {name}");
    let issuer = text(&jwt.claims, "iss").ok_or_else(|| missing("iss"))?;
    let provider = issuer
        .strip_prefix("https://")
        .and_then(|name| {
            directory.named(EntityKind::Provider, name).filter(|provider| provider.name == name)
        })
        .ok_or_else(|| {
            error!(
                InvalidIdentityToken,
                "No OpenIDConnect provider found in your account for {issuer:.255}"
            )
        })?;
    ensure!(
        !provider.public_keys.is_empty(),
        IDPCommunicationError,
        "Stator has no public keys of {issuer}. Store them with PutOpenIDConnectProviderKeys."
    );
    ensure!(jwt.is_signed_by(provider), InvalidIdentityToken, "{NOT_VALIDATED}");

    let (claims, now) = (&jwt.claims, now as f64);
    let expires = claims.get("exp").and_then(Value::as_f64).ok_or_else(|| missing("exp"))?;
    ensure!(
        now < expires,
        ExpiredTokenException,
        "Token expired: current date/time {now} must be before the expiration date/time {expires}"
    );
    let starts = ["nbf", "iat"].map(|name| claims.get(name).map_or(Some(0.0), Value::as_f64));
    ensure!(
        starts.iter().all(|start| start.is_some_and(|start| start <= now + SKEW_SECONDS)),
        InvalidIdentityToken,
        "The token is not valid yet."
    );
    let subject =
        text(claims, "sub").filter(|subject| !subject.is_empty()).ok_or_else(|| missing("sub"))?;
    // Without its tags, a session would escape a Deny that depends on them.
    let mut names = claims.as_object().into_iter().flat_map(|claims| claims.keys());
    ensure!(
        !names.any(|name| name.starts_with("https://aws.amazon.com/")),
        InvalidIdentityToken,
        "Stator does not take session tags or a source identity from a token."
    );

    let others = CLAIMS.into_iter().filter(|name| !matches!(*name, "aud" | "oaud" | "sub"));
    let values = |name: &str| {
        let all = texts(claims.get(name)?);
        // RFC 8693, section 4.2.
        let scopes =
            || all.iter().flat_map(|it| it.split_whitespace()).map(str::to_owned).collect();
        Some((name.to_owned(), if matches!(name, "scope" | "scp") { scopes() } else { all }))
    };
    let others: BTreeMap<_, _> = others.chain(ACCESS_TOKEN_CLAIMS).filter_map(values).collect();
    let identities = accepting(provider, claims)?.into_iter().map(|audience| WebIdentity {
        provider: directory.arn(provider),
        subject: subject.to_owned(),
        audience: audience.clone(),
        claims: others.clone(),
    });
    Ok(identities.collect())
}

/// Returns the provider's client ids that are audiences of the token, or else the entry for the token's client.
/// That entry becomes the audience with its prefix, so a role that trusts the plain client id admits no further token.
fn accepting<'a>(provider: &'a Entity, claims: &Value) -> Result<Vec<&'a String>> {
    let audiences = claims.get("aud").map(texts).unwrap_or_default();
    let listed = provider
        .client_ids
        .iter()
        .filter(|id| !id.starts_with(ISSUED_TO) && audiences.contains(id));
    let mut accepting = Vec::from_iter(listed);
    let entry = text(claims, "client_id")
        .or_else(|| text(claims, "azp"))
        .map(|client| format!("{ISSUED_TO}{client}"));
    if accepting.is_empty() {
        accepting.extend(entry.as_ref().and_then(|entry| provider.client_ids.get(entry)));
    }
    let cause = if claims.get("aud").is_some() {
        "Incorrect token audience"
    } else {
        "Missing a required claim: aud"
    };
    let remedy = entry.map(|entry| {
        format!(". To accept the access tokens of this client, add {entry:.255} to the provider's client ids.")
    });
    ensure!(!accepting.is_empty(), InvalidIdentityToken, "{cause}{}", remedy.unwrap_or_default());
    Ok(accepting)
}

struct Jwt<'a> {
    algorithm: String,
    header: Value,
    claims: Value,
    signed: &'a [u8],
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part| serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object);
        let header = object(header)?;
        Some(Self {
            algorithm: text(&header, "alg")?.to_owned(),
            header,
            claims: object(claims)?,
            signed: signed.as_bytes(),
            signature: decode(signature).unwrap_or_default(),
        })
    }

    fn is_signed_by(&self, provider: &Entity) -> bool {
        let kid = text(&self.header, "kid");
        let candidates = provider.public_keys.iter().filter(|key| {
            kid.zip(key.kid.as_deref()).is_none_or(|(named, own)| named == own)
                && key.alg.as_ref().is_none_or(|alg| *alg == self.algorithm)
        });
        // RFC 7515 forbids ignoring a critical extension.
        self.header.get("crit").is_none()
            && candidates.take(VERIFICATIONS_MAX).any(|key| key.verifies(self))
    }
}

impl PublicKey {
    fn parse(jwk: &Value) -> Option<Self> {
        let bytes = |name| decode(text(jwk, name)?);
        let integer =
            |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
        let (family, components) = match text(jwk, "kty")? {
            "RSA" => ("RSA", [integer("n")?, integer("e")?]),
            "EC" => (text(jwk, "crv")?, [bytes("x")?, bytes("y")?]),
            _ => return None,
        };
        let lengths = components.each_ref().map(Vec::len);
        let is_usable = matches!(
            (family, lengths),
            ("RSA", [256..=1024, 1..=4]) | ("P-256", [32, 32]) | ("P-384", [48, 48])
        );
        (is_usable && matches!(text(jwk, "use"), None | Some("sig"))).then(|| Self {
            kid: text(jwk, "kid").map(str::to_owned),
            alg: text(jwk, "alg").map(str::to_owned),
            family: family.to_owned(),
            components: components.map(|bytes| URL_SAFE_NO_PAD.encode(bytes)),
        })
    }

    fn verifies(&self, jwt: &Jwt<'_>) -> bool {
        let [first, second] =
            self.components.each_ref().map(|text| decode(text).unwrap_or_default());
        let rsa = |parameters| {
            RsaPublicKeyComponents { n: &first, e: &second }
                .verify(parameters, jwt.signed, &jwt.signature)
                .is_ok()
        };
        let ecdsa = |algorithm: &'static signature::EcdsaVerificationAlgorithm| {
            let uncompressed_point = [[4].as_slice(), &first, &second].concat();
            UnparsedPublicKey::new(algorithm, uncompressed_point)
                .verify(jwt.signed, &jwt.signature)
                .is_ok()
        };
        match (self.family.as_str(), jwt.algorithm.as_str()) {
            ("RSA", "RS256") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            ("RSA", "RS384") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            ("RSA", "RS512") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            ("P-256", "ES256") => ecdsa(&signature::ECDSA_P256_SHA256_FIXED),
            ("P-384", "ES384") => ecdsa(&signature::ECDSA_P384_SHA384_FIXED),
            _ => false,
        }
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

fn texts(claim: &Value) -> Vec<String> {
    match claim {
        Value::String(text) => vec![text.clone()],
        Value::Number(_) | Value::Bool(_) => vec![claim.to_string()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Null | Value::Object(_) => Vec::new(),
    }
}

//! AssumeRoleWithWebIdentity, with tokens as Kubernetes issues them.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair as _, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};
use stator_iam::fuzzing;

use crate::account::{Account, expand, mutations};

const ISSUER: &str = "kube.test:6443/id/A/";

struct Issuer {
    rsa: RsaKeyPair,
    p256: EcdsaKeyPair,
    p384: EcdsaKeyPair,
}

impl Issuer {
    fn new() -> Self {
        Self {
            rsa: RsaKeyPair::generate(KeySize::Rsa2048).unwrap(),
            p256: EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_FIXED_SIGNING).unwrap(),
            p384: EcdsaKeyPair::generate(&signature::ECDSA_P384_SHA384_FIXED_SIGNING).unwrap(),
        }
    }

    fn keys(&self) -> String {
        let ec = |curve, pair: &EcdsaKeyPair| {
            let point = pair.public_key().as_ref().get(1..).unwrap();
            let (x, y) = point.split_at(point.len() / 2);
            json!({"kty": "EC", "crv": curve, "x": BASE64.encode(x), "y": BASE64.encode(y)})
        };
        // In DER the modulus follows two headers of four bytes, and has a leading zero.
        let n = BASE64.encode(self.rsa.public_key().as_ref().get(8..265).unwrap());
        let rsa = json!({"kty": "RSA", "kid": "k", "n": n, "e": "AQAB"});
        json!({"keys": [rsa, ec("P-256", &self.p256), ec("P-384", &self.p384)]}).to_string()
    }

    fn token(&self, algorithm: &str, changes: &Value) -> String {
        let mut claims = json!({"iss": format!("https://{ISSUER}"), "sub": "ns:app", "aud": ["x", "a", "b"], "exp": 1_800_000_001});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        let signed = [json!({"alg": algorithm, "kid": "k"}), claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let ec = |pair: &EcdsaKeyPair| {
            BASE64.encode(pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap())
        };
        let rsa = |padding: &'static dyn signature::RsaEncoding| {
            let mut bytes = [0; 256];
            self.rsa.sign(padding, &SystemRandom::new(), signed.as_bytes(), &mut bytes).unwrap();
            BASE64.encode(bytes)
        };
        let signature = match algorithm {
            "ES256" => ec(&self.p256),
            "ES384" => ec(&self.p384),
            "RS384" => rsa(&signature::RSA_PKCS1_SHA384),
            "RS512" => rsa(&signature::RSA_PKCS1_SHA512),
            _ => rsa(&signature::RSA_PKCS1_SHA256),
        };
        format!("{signed}.{signature}")
    }
}

fn assume(account: &mut Account, token: &str) -> String {
    let call = format!(
        "AssumeRoleWithWebIdentity RoleArn=~role/a RoleSessionName=ss WebIdentityToken={token}"
    );
    account.call(None, &call).unwrap_or_else(|error| error.to_string())
}

#[test]
fn only_a_valid_and_trusted_token_gives_a_session() {
    let (account, issuer, stranger) = (&mut Account::new(), Issuer::new(), Issuer::new());
    let (arn, same) = (expand(&format!("~oidc-provider/{ISSUER}")), &json!({}));
    let condition =
        json!({"StringLike": {format!("{ISSUER}:sub"): "ns:*", format!("{ISSUER}:aud"): "b"}});
    account.admin(&format!(
        "CreateOpenIDConnectProvider Url=https://{ISSUER} ClientIDList#1=a ClientIDList#2=b"
    ));
    account.admin(&format!(r#"CreateRole RoleName=a AssumeRolePolicyDocument=Allow("sts:*","Principal":{{"Federated":"{arn}"}},"Condition":{condition})"#));
    account
        .admin(&format!("PutRolePolicy RoleName=a PolicyName=p PolicyDocument=$IF({condition})"));
    assert!(assume(account, &issuer.token("RS256", same)).starts_with("IDPCommunicationError"));
    account.admin(&format!(
        "PutOpenIDConnectProviderKeys OpenIDConnectProviderArn={arn} Keys={}",
        issuer.keys()
    ));
    assert_eq!(account.directory.put_provider_keys(&arn, &issuer.keys()), Ok(Vec::new()));

    let neighbour = assume(account, &issuer.token("RS256", &json!({"sub": "ns:other"})));
    let callers = ["RS256", "RS384", "RS512", "ES256", "ES384"].map(|algorithm| {
        assert!(
            assume(account, &stranger.token(algorithm, same)).contains("could not be validated")
        );
        let answer = assume(account, &issuer.token(algorithm, same));
        println!("{answer}");
        account.holder(&answer).unwrap()
    });
    assert_eq!(account.decide(&callers[0], "dynamodb:Scan"), "allowed");
    assert!(callers[0].is_same_workload(&callers[1]));
    assert!(!callers[0].is_same_workload(&account.holder(&neighbour).unwrap()));

    assert!(assume(account, "text").contains("not a valid JWT"));
    assert!(assume(account, &issuer.token("none", same)).contains("We don't accept unsigned JWTs"));
    assert!(assume(account, &issuer.token("HS256", same)).contains("could not be validated"));
    for (changes, expected) in [
        (json!({"sub": "other:app"}), "AccessDenied"),
        (json!({"aud": "a"}), "AccessDenied"),
        (json!({"aud": "x"}), "Incorrect token audience"),
        (json!({"exp": account.now}), "ExpiredTokenException"),
        (json!({"exp": null}), "required claim: exp"),
        (json!({"nbf": account.now + 61}), "not valid yet"),
        (json!({"iat": account.now + 61}), "not valid yet"),
        (json!({"iss": "https://kube.test:6443/id/a/"}), "No OpenIDConnect provider"),
        (json!({"https://aws.amazon.com/tags": {}}), "session tags"),
    ] {
        assert!(assume(account, &issuer.token("ES256", &changes)).contains(expected), "{changes}");
    }
    account.admin(
        r#"UpdateAssumeRolePolicy RoleName=a PolicyDocument=Allow("sts:*","Principal":"*")"#,
    );
    assert!(assume(account, &issuer.token("ES256", same)).starts_with("AccessDenied"));
}

#[test]
fn access_tokens_need_an_entry_of_the_provider_and_a_role_that_trusts_it() {
    let (account, issuer) = (&mut Account::new(), Issuer::new());
    let arn = expand(&format!("~oidc-provider/{ISSUER}"));
    let trust = |condition: Value| {
        format!(r#"Allow("sts:*","Principal":{{"Federated":"{arn}"}},"Condition":{condition})"#)
    };
    let audience = |id: &str| json!({format!("{ISSUER}:aud"): id});
    account.admin(&format!("CreateOpenIDConnectProvider Url=https://{ISSUER} ClientIDList#1=todo"));
    account.admin(&format!(
        "PutOpenIDConnectProviderKeys OpenIDConnectProviderArn={arn} Keys={}",
        issuer.keys()
    ));
    account.admin(&format!(
        "CreateRole RoleName=a AssumeRolePolicyDocument={}",
        trust(json!({"StringEquals": audience("todo")}))
    ));
    let cognito =
        issuer.token("ES256", &json!({"aud": null, "client_id": "todo", "scope": "read"}));
    let keycloak =
        issuer.token("ES256", &json!({"aud": "account", "azp": "todo", "scope": "read write"}));
    assert!(
        assume(account, &cognito)
            .contains("claim: aud. To accept the access tokens of this client, add issued-to:todo")
    );
    assert!(assume(account, &keycloak).contains("Incorrect token audience"));

    account.admin(&format!(
        "AddClientIDToOpenIDConnectProvider OpenIDConnectProviderArn={arn} ClientID=issued-to:todo"
    ));
    for token in [&cognito, &keycloak] {
        assert!(assume(account, token).starts_with("AccessDenied"), "the role admits no more");
    }
    let scope = |name: &str| json!({format!("{ISSUER}:scope"): name});
    let condition = json!({"StringEquals": audience("issued-to:todo"), "ForAnyValue:StringEquals": scope("read")});
    account
        .admin(&format!("UpdateAssumeRolePolicy RoleName=a PolicyDocument={}", trust(condition)));
    let condition = json!({"StringEquals": {format!("{ISSUER}:azp"): "todo"}, "ForAnyValue:StringEquals": scope("write")});
    account
        .admin(&format!("PutRolePolicy RoleName=a PolicyName=p PolicyDocument=$IF({condition})"));
    let decisions = [cognito, keycloak].map(|token| {
        let answer = assume(account, &token);
        let caller = account.holder(&answer).unwrap();
        account.decide(&caller, "dynamodb:Scan") == "allowed"
    });
    assert_eq!(decisions, [false, true]);
    for (changes, expected) in [
        (json!({"aud": "account", "azp": "other", "scope": "read"}), "Incorrect token audience"),
        (json!({"aud": "issued-to:todo", "scope": "read"}), "Incorrect token audience"),
        (json!({"aud": "account", "azp": "todo", "scope": "reader"}), "AccessDenied"),
    ] {
        assert!(assume(account, &issuer.token("ES256", &changes)).contains(expected), "{changes}");
    }
}

#[test]
fn no_mutated_token_is_valid() {
    let issuer = Issuer::new();
    let token = issuer.token("ES256", &json!({"iss": "https://a"}));
    let token =
        token.split('.').map(|part| BASE64.decode(part).unwrap()).collect::<Vec<_>>().join(&0);
    let valid = [issuer.keys().as_bytes(), &token].join(&0);
    assert!(fuzzing::web_identities(&valid));
    for data in mutations(&valid, 1_000) {
        assert!(!fuzzing::web_identities(&data) || data.ends_with(&token));
    }
}

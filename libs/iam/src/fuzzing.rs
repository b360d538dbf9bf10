//! The bodies of the fuzz targets. The tests run them too. Each panics if an invariant breaks.

use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::error::Result;
use crate::token::Token;
use crate::{
    Answer, Call, Caller, Circumstances, Directory, Environment, Invocation, Resource, Seed, ids,
    jwt,
};

const ACCOUNT: &str = "111111111111";
const SEED: Seed = [1; 32];

/// One entity of each kind, named `a`.
static DIRECTORY: LazyLock<Directory> = LazyLock::new(|| {
    let forms = [
        "Action=CreateUser&UserName=a",
        "Action=CreateGroup&GroupName=a",
        r#"Action=CreateRole&RoleName=a&AssumeRolePolicyDocument={"Statement":{"Effect":"Allow","Action":"sts:*","Principal":"*"}}"#,
        r#"Action=CreatePolicy&PolicyName=a&PolicyDocument={"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
        "Action=CreateOpenIDConnectProvider&Url=https://a&ClientIDList.member.1=a",
    ];
    forms.iter().fold(Directory::new(ACCOUNT), |directory, form| {
        let call = Call::parse(form.as_bytes()).expect("a valid form");
        directory.apply(
            execute(&directory, &call, &Caller::administrator(ACCOUNT, "root"))
                .expect("a valid call")
                .changes,
        )
    })
});

struct Empty;

impl Environment for Empty {
    fn administrators(&self) -> Vec<String> {
        Vec::new()
    }

    fn resource(&self, _: &str) -> Resource {
        Resource::default()
    }
}

/// `data` is a request body. Returns whether the call succeeds for an administrator.
pub fn forms(data: &[u8]) -> bool {
    let Ok(call) = Call::parse(data) else { return false };
    assert!(call.parameters().is_object());
    let user = DIRECTORY.identity("arn:aws:iam::111111111111:user/a").expect("a user");
    let powerless = Caller::new(DIRECTORY.profile(user)).expect("a valid ARN");
    assert!(
        call.service() == crate::Service::Sts || execute(&DIRECTORY, &call, &powerless).is_err()
    );
    let Ok(answer) = execute(&DIRECTORY, &call, &Caller::administrator(ACCOUNT, "root")) else {
        return false;
    };
    assert!(call.changes_rows() || answer.changes.is_empty());
    assert_eq!(DIRECTORY.apply(answer.changes).unreadable_rows().count(), 0);
    true
}

/// `data` is tried as a token, as the end of a valid token, and as a mask of bits to flip in it.
pub fn session_tokens(data: &[u8]) {
    let id = ids::key_id(&SEED, ids::SESSION_KEY_PREFIX);
    let valid = Token::default().seal(&DIRECTORY, &id, &SEED).expect("a token key");
    let flipped = valid
        .bytes()
        .zip(data.iter().chain(std::iter::repeat(&0)))
        .map(|(byte, mask)| byte ^ mask)
        .collect();
    let spliced = valid.bytes().take(data.len()).chain(data.iter().copied()).collect();
    for bytes in [data.to_vec(), flipped, spliced] {
        let text = String::from_utf8_lossy(&bytes);
        assert_eq!(Token::open(&DIRECTORY, &id, &text).is_some(), text == valid);
    }
}

/// `data` is a key set and the three decoded parts of a JWT, separated by zero bytes. Returns whether the token is valid.
pub fn web_identities(data: &[u8]) -> bool {
    assert!(jwt::verify(&DIRECTORY, &String::from_utf8_lossy(data), 0).is_err());
    let mut parts = data.splitn(4, |byte| *byte == 0);
    let keys = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let changes = DIRECTORY.put_provider_keys("arn:aws:iam::111111111111:oidc-provider/a", &keys);
    let directory = DIRECTORY.apply(changes.unwrap_or_default());
    assert_eq!(directory.unreadable_rows().count(), 0);
    let token: Vec<_> = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).collect();
    jwt::verify(&directory, &token.join("."), 0).is_ok()
}

fn execute(directory: &Directory, call: &Call, caller: &Caller) -> Result<Answer> {
    let circumstances = &Circumstances {
        now: UNIX_EPOCH,
        source_ip: None,
        tls: false,
        user_agent: None,
        region: "a",
    };
    call.execute(Invocation {
        directory,
        caller: Some(caller),
        circumstances,
        seed: &SEED,
        request_id: "a",
        environment: &Empty,
    })
}

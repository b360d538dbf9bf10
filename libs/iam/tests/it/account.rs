//! An account with a clock and predictable seeds.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use stator_iam::{
    Call, Caller, Circumstances, Directory, Environment, Error, Invocation, NoKeys, Resource, Seed,
};
use stator_policy::{Kind, Policy};

pub(crate) const ID: &str = "111111111111";
pub(crate) const TABLE: &str = "arn:aws:dynamodb:eu-1:111111111111:table/t";

pub(crate) struct Account {
    pub(crate) directory: Directory,
    pub(crate) now: u64,
    seeds: u64,
}

impl Account {
    pub(crate) fn new() -> Self {
        Self { directory: Directory::new(ID), now: 1_800_000_000, seeds: 0 }
    }

    pub(crate) fn circumstances(&self) -> Circumstances<'static> {
        Circumstances {
            now: UNIX_EPOCH + Duration::from_secs(self.now),
            source_ip: "::ffff:10.0.0.1".parse().ok(),
            tls: true,
            user_agent: Some("agent"),
            region: "eu-1",
        }
    }

    fn seed(&mut self) -> Seed {
        self.seeds += 1;
        self.seeds.to_be_bytes().repeat(4).try_into().unwrap()
    }

    pub(crate) fn maintain(&mut self) {
        let seed = self.seed();
        self.directory =
            self.directory.apply(self.directory.maintain(self.circumstances().now, &seed));
    }

    pub(crate) fn call(&mut self, caller: Option<&Caller>, line: &str) -> Result<String, Error> {
        let (call, seed) = (Call::parse(form(line).as_bytes())?, &self.seed());
        let (directory, circumstances) = (&self.directory, &self.circumstances());
        let answer = call.execute(Invocation {
            directory,
            caller,
            circumstances,
            seed,
            request_id: "id",
            environment: self,
        })?;
        assert!(call.changes_rows() || answer.changes.is_empty());
        let logged =
            format!("{} {} {answer:?} {call:?}", answer.response_elements, call.parameters());
        let secrets = [
            element(&answer.xml, "SecretAccessKey"),
            element(&answer.xml, "SessionToken"),
            line.split("WebIdentityToken=").nth(1),
        ];
        assert!(secrets.into_iter().flatten().all(|secret| !logged.contains(secret)));
        self.directory = self.directory.apply(answer.changes);
        Ok(answer.xml)
    }

    pub(crate) fn admin(&mut self, line: &str) -> String {
        self.call(Some(&root()), line).unwrap()
    }

    /// The holder of the key in this answer.
    pub(crate) fn holder(&self, xml: &str) -> Option<Arc<Caller>> {
        let credential = self
            .directory
            .credential(element(xml, "AccessKeyId").unwrap(), element(xml, "SessionToken"))
            .ok()?;
        assert_eq!(Some(credential.secret.as_str()), element(xml, "SecretAccessKey"));
        Some(credential.caller)
    }

    pub(crate) fn decide(&self, caller: &Caller, action: &str) -> String {
        let policy = self.resource(TABLE).policy;
        let decision =
            caller.authorize(action, TABLE, policy.as_ref(), &self.circumstances(), &NoKeys);
        decision.map_or_else(|denied| denied.to_string(), |()| "allowed".to_owned())
    }
}

impl Environment for Account {
    fn administrators(&self) -> Vec<String> {
        vec![root().arn().to_owned()]
    }

    fn resource(&self, _: &str) -> Resource {
        let text = r#"{"Statement":{"Sid":"Keep","Effect":"Deny","Principal":"*","Action":"dynamodb:Delete*","Resource":"*"}}"#;
        Resource {
            policy: Some(Arc::new(Policy::parse(text, Kind::Resource).unwrap())),
            tags: [("Team".to_owned(), "blue".to_owned())].into(),
        }
    }
}

pub(crate) fn root() -> Caller {
    Caller::administrator(ID, "root")
}

pub(crate) fn form(line: &str) -> String {
    format!("Action={}", expand(line).replace(' ', "&"))
}

pub(crate) fn expand(text: &str) -> String {
    let abbreviations = [
        ("$ALL", r#"Allow("*","Resource":"*")"#),
        ("$NONE", r#"Deny("*","Resource":"*")"#),
        ("$IF(", r#"Allow("*","Resource":"*","Condition":"#),
        ("$TRUST", r#"Allow("sts:*","Principal":{"AWS":"~root"})"#),
        ("Allow(", r#"{"Statement":{"Effect":"Allow","Action":"#),
        ("Deny(", r#"{"Statement":{"Effect":"Deny","Action":"#),
        (")", "}}"),
        ("$TAG", "Tags#1.Key=Team Tags#1.Value=red"),
        ("$PROVIDER", "OpenIDConnectProviderArn=~oidc-provider/a"),
        ("$ASSUME", "AssumeRole RoleArn=~role/a RoleSessionName=ss"),
        ("$TABLE", TABLE),
        ("~", "arn:aws:iam::111111111111:"),
        ("#", ".member."),
    ];
    abbreviations.iter().fold(text.to_owned(), |text, (short, long)| text.replace(short, long))
}

pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

/// Copies of `valid` with one byte replaced, removed or inserted. They are the same in every run.
pub(crate) fn mutations(valid: &[u8], count: usize) -> impl Iterator<Item = Vec<u8>> {
    (1..=count).map(move |round| {
        let (mut bytes, at) = (valid.to_vec(), round * 7_919 % valid.len());
        let byte = b"&=.%0\"/{\xff\0a".iter().copied().cycle().nth(at + round);
        bytes.splice(at..at + usize::from(round % 3 != 0), byte.filter(|_| round % 3 != 1));
        bytes
    })
}

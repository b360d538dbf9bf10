//! Random policies and requests. The vocabulary is small, so that they often match.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_policy::Kind;

use crate::case::Case;

const PRINCIPALS: &str = "arn:aws:iam::111111111111:root arn:aws:iam::111111111111:user/a \
    arn:aws:iam::111111111111:role/a arn:aws:sts::111111111111:assumed-role/a/x \
    arn:aws:sts::111111111111:assumed-role/a/y arn:aws:sts::111111111111:assumed-role/b/x \
    arn:aws:iam::222222222222:root arn:aws:iam::222222222222:user/a";
const PROVIDER: &str = "arn:aws:iam::111111111111:oidc-provider/id.example";
const TEXT: &str = "a a a b A é É * ? :";
const PATTERN: &str =
    "a a b é : * * * ? ${*} ${aws:username} ${aws:PrincipalTag/T} ${aws:PrincipalTag/t,'?'}";
const RELATIONS: &str = "Equals NotEquals LessThan LessThanEquals GreaterThan GreaterThanEquals";
const NUMBERS: &str = "-10 -1.5 -0 0 0.25 0.3 2 02.0 10";
const DATES: &str = "86399 86400 90000 1970-01-02 1970-01-02T01:00:00Z 1970-01-02T01:00:00+01:00";
const ADDRESSES: &str = "192.0.2.1 192.0.2.129 198.51.100.1 2001:db8::1 2001:db9::1";

pub(crate) struct Generator(pub(crate) StdRng);

impl Generator {
    /// Takes the seed of the workspace's other property tests.
    pub(crate) fn seeded() -> Self {
        let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
        Self(StdRng::seed_from_u64(seed))
    }

    pub(crate) fn pick(&mut self, words: &str) -> String {
        let words: Vec<_> = words.split(' ').collect();
        words[self.0.random_range(0..words.len())].to_owned()
    }

    fn some<T>(&mut self, count_max: usize, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.0.random_range(1..=count_max)).map(|_| make(self)).collect()
    }

    fn text(&mut self, words: &str) -> String {
        let pieces_max = self.0.random_range(1..=4);
        self.some(pieces_max, |g| g.pick(words)).concat()
    }

    fn arn(&mut self) -> String {
        let account = if self.0.random_bool(0.85) { "111111111111" } else { "222222222222" };
        format!("arn:aws:dynamodb:eu-1:{account}:table/{}", self.text(TEXT))
    }

    fn arn_pattern(&mut self) -> String {
        let (region, account) = (self.pick("* eu-1 e?-* us-1"), self.pick("* 111111111111"));
        format!(
            "arn:aws:dynamodb:{region}:{account}:{}{}",
            self.pick("table/ *"),
            self.text(PATTERN)
        )
    }

    /// A request without policies. The claim `amr` serves as a multivalued key of any type.
    pub(crate) fn request(&mut self) -> Case {
        let keys = [
            ("aws:principaltag/t", vec![self.text(TEXT)]),
            ("aws:securetransport", vec![self.pick("true false")]),
            ("aws:useragent", vec![self.text(TEXT)]),
            ("aws:epochtime", vec![self.pick(NUMBERS)]),
            ("aws:currenttime", vec![self.pick(DATES)]),
            ("aws:sourceip", vec![self.pick(ADDRESSES)]),
            ("aws:sourcearn", vec![self.arn()]),
            ("string.example:amr", self.some(3, |g| g.text(TEXT))),
            ("numeric.example:amr", self.some(3, |g| g.pick(NUMBERS))),
            ("date.example:amr", self.some(3, |g| g.pick(DATES))),
            ("arn.example:amr", self.some(3, Self::arn)),
        ];
        let present = keys.into_iter().filter(|_| self.0.random_bool(0.8));
        Case {
            context: present
                .flat_map(|(key, values)| {
                    values.into_iter().map(move |value| (key.to_owned(), value))
                })
                .collect(),
            documents: Vec::new(),
            principal: self.pick(&format!("{PRINCIPALS} {PRINCIPALS} {PROVIDER}")),
            action: self.pick(
                "dynamodb:GetItem dynamodb:PutItem dynamodb:Query dax:GetItem sts:AssumeRole",
            ),
            resource: if self.0.random_bool(0.1) { "*".to_owned() } else { self.arn() },
        }
    }

    pub(crate) fn case(&mut self) -> Case {
        let mut case = self.request();
        let resource = if case.action.starts_with("sts") { Kind::Trust } else { Kind::Resource };
        for kind in
            [Kind::Identity, Kind::Identity, resource, Kind::Boundary, Kind::Session, Kind::Session]
        {
            if self.0.random_bool(if kind == Kind::Identity || kind == resource {
                0.8
            } else {
                0.35
            }) {
                case.documents.push((kind, self.document(kind)));
            }
        }
        case
    }

    pub(crate) fn document(&mut self, kind: Kind) -> Value {
        json!({"Version": "2012-10-17", "Statement": self.some(2, |g| g.statement(kind))})
    }

    fn statement(&mut self, kind: Kind) -> Value {
        let mut statement =
            json!({"Effect": if self.0.random_bool(0.88) { "Allow" } else { "Deny" }});
        let actions = match kind {
            Kind::Trust => "sts:* sts:assumerole sts:TagSession",
            _ => "* * dynamodb:* DynamoDB:getitem dynamodb:*item dax:?et* dynamodb:Get sts:*",
        };
        statement[self.pick("Action Action Action NotAction")] =
            json!(self.some(3, |g| g.pick(actions)));
        if kind != Kind::Trust {
            let resources = self
                .some(3, |g| if g.0.random_bool(0.4) { "*".to_owned() } else { g.arn_pattern() });
            statement[self.pick("Resource Resource Resource NotResource")] = json!(resources);
        }
        if kind == Kind::Resource && statement["Effect"] == "Deny" && self.0.random_bool(0.5) {
            statement["NotPrincipal"] = json!({"AWS": self.some(16, |g| g.pick(PRINCIPALS))});
        } else if matches!(kind, Kind::Resource | Kind::Trust) {
            let names = format!("{PRINCIPALS} * 111111111111");
            statement["Principal"] = json!({"AWS": self.some(4, |g| g.pick(&names))});
            if self.0.random_bool(0.3) {
                statement["Principal"]["Federated"] = json!([PROVIDER]);
            }
        }
        if self.0.random_bool(0.4) {
            for (operator, key, values) in self.some(2, Self::condition) {
                statement["Condition"][operator][key] = json!(values);
            }
        }
        statement
    }

    /// An operator, a key and values.
    pub(crate) fn condition(&mut self) -> (String, String, Vec<String>) {
        let family = self.pick("String String String String Numeric Date Arn Ip Bool Null");
        let (names, key, values) = match family.as_str() {
            "String" => (
                "Equals NotEquals EqualsIgnoreCase NotEqualsIgnoreCase Like Like NotLike",
                "aws:UserAgent",
                self.some(3, |g| g.text(PATTERN)),
            ),
            "Numeric" => (RELATIONS, "aws:EpochTime", self.some(2, |g| g.pick(NUMBERS))),
            "Date" => (RELATIONS, "aws:CurrentTime", self.some(2, |g| g.pick(DATES))),
            "Arn" => {
                ("Equals NotEquals Like NotLike", "aws:SourceArn", self.some(2, Self::arn_pattern))
            }
            "Ip" => {
                let blocks = self.some(2, |g| g.pick(ADDRESSES) + &g.pick(" /0 /24 /25 /31 /32"));
                return (
                    self.pick("IpAddress NotIpAddress IpAddressIfExists"),
                    "aws:SourceIp".to_owned(),
                    blocks,
                );
            }
            _ => return (family, "aws:SecureTransport".to_owned(), vec![self.pick("true false")]),
        };
        let set = self.pick("  ForAllValues: ForAnyValue:");
        let key = if set.is_empty() { key.to_owned() } else { format!("{family}.example:amr") };
        (format!("{set}{family}{}{}", self.pick(names), self.pick("  IfExists")), key, values)
    }
}

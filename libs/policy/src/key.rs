//! Condition keys. The parser resolves their names, so that a [`Context`](crate::Context) can match on an enum.

use std::fmt;
use std::str::FromStr;

use crate::{Invalid, invalid};

/// Compares without regard to case, and displays as it was written.
#[derive(Clone, Debug)]
pub struct Key {
    kind: KeyKind,
    qualifier: Box<str>,
    name: Box<str>,
}

macro_rules! key_kinds {
    ($($kind:ident = $($name:literal)|+,)*) => {
        /// The keys that a policy may use. Whoever enforces policies must supply each one that a request has.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum KeyKind {
            $(
                #[doc = concat!("The key that policies spell as:\n", $("\n- `", $name, "`",)+)]
                $kind,
            )*
            /// A claim of a web identity token, such as `issuer.example:sub`.
            Claim,
            /// Any other key. Only statements for other services may use it.
            Foreign,
        }

        /// A tag's key follows a name that ends in a slash.
        const NAMES: &[(&str, KeyKind)] = &[$($(($name, KeyKind::$kind),)+)*];
    };
}

key_kinds! {
    CurrentTime = "aws:CurrentTime",
    EpochTime = "aws:EpochTime",
    FederatedProvider = "aws:FederatedProvider",
    MultiFactorAuthAge = "aws:MultiFactorAuthAge",
    MultiFactorAuthPresent = "aws:MultiFactorAuthPresent",
    PrincipalAccount = "aws:PrincipalAccount",
    PrincipalArn = "aws:PrincipalArn",
    PrincipalIsAwsService = "aws:PrincipalIsAWSService",
    PrincipalTag = "aws:PrincipalTag/",
    PrincipalType = "aws:PrincipalType",
    RequestedRegion = "aws:RequestedRegion",
    RequestTag = "aws:RequestTag/",
    ResourceAccount = "aws:ResourceAccount",
    ResourceTag = "aws:ResourceTag/",
    SecureTransport = "aws:SecureTransport",
    SourceAccount = "aws:SourceAccount",
    SourceArn = "aws:SourceArn",
    SourceIdentity = "aws:SourceIdentity",
    SourceIp = "aws:SourceIp",
    TagKeys = "aws:TagKeys",
    TokenIssueTime = "aws:TokenIssueTime",
    UserAgent = "aws:UserAgent",
    UserId = "aws:userid",
    UserName = "aws:username",
    ViaAwsService = "aws:ViaAWSService",
    Attributes = "dynamodb:Attributes",
    EnclosingOperation = "dynamodb:EnclosingOperation",
    FullTableScan = "dynamodb:FullTableScan",
    LeadingKeys = "dynamodb:LeadingKeys" | "dynamodb:FirstPartitionKeyValues",
    SecondPartitionKeyValues = "dynamodb:SecondPartitionKeyValues",
    ThirdPartitionKeyValues = "dynamodb:ThirdPartitionKeyValues",
    FourthPartitionKeyValues = "dynamodb:FourthPartitionKeyValues",
    ReturnConsumedCapacity = "dynamodb:ReturnConsumedCapacity",
    ReturnValues = "dynamodb:ReturnValues",
    Select = "dynamodb:Select",
    ScalableDimension = "application-autoscaling:scalable-dimension",
    ServiceNamespace = "application-autoscaling:service-namespace",
    DaxEnclosingOperation = "dax:EnclosingOperation",
    AwsServiceName = "iam:AWSServiceName",
    IamResourceTag = "iam:ResourceTag/",
    PassedToService = "iam:PassedToService",
    PermissionsBoundary = "iam:PermissionsBoundary",
    PolicyArn = "iam:PolicyARN",
    ExternalId = "sts:ExternalId",
    RequestedSourceIdentity = "sts:SourceIdentity",
    RoleSessionName = "sts:RoleSessionName",
    TransitiveTagKeys = "sts:TransitiveTagKeys",
}

/// A set of [`KeyKind`]s.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyKinds(u64);

const _: () = assert!((KeyKind::Foreign as u32) < u64::BITS);

impl KeyKinds {
    /// Whether the set has a key of this kind.
    #[must_use]
    pub fn contains(self, kind: KeyKind) -> bool {
        self.0 & (1 << kind as u32) != 0
    }
}

impl<'a> FromIterator<&'a Key> for KeyKinds {
    fn from_iter<I: IntoIterator<Item = &'a Key>>(keys: I) -> Self {
        Self(keys.into_iter().fold(0, |bits, key| bits | (1 << key.kind as u32)))
    }
}

/// The claims of a web identity token that are condition keys.
pub const CLAIMS: [&str; 9] =
    ["amr", "app_id", "aud", "email", "id", "iss", "oaud", "sub", "user_id"];

/// The claims of an access token that name its client and its scopes. They are condition keys too, though not in IAM.
pub const ACCESS_TOKEN_CLAIMS: [&str; 4] = ["azp", "client_id", "scope", "scp"];

/// Whether actions and keys with this prefix can occur in requests to Stator.
pub(crate) fn is_own_service(prefix: &str) -> bool {
    ["application-autoscaling", "aws", "dax", "dynamodb", "iam", "stator-admin", "sts"]
        .iter()
        .any(|own| own.eq_ignore_ascii_case(prefix))
}

impl Key {
    /// Returns which key this is, without its [`Key::qualifier`].
    #[must_use]
    pub fn kind(&self) -> KeyKind {
        self.kind
    }

    /// In lower case: the key of a tag, or the whole name of a claim or a foreign key. Otherwise empty.
    #[must_use]
    pub fn qualifier(&self) -> &str {
        &self.qualifier
    }

    pub(crate) fn is_multivalued(&self) -> bool {
        match self.kind {
            KeyKind::Attributes
            | KeyKind::LeadingKeys
            | KeyKind::SecondPartitionKeyValues
            | KeyKind::ThirdPartitionKeyValues
            | KeyKind::FourthPartitionKeyValues
            | KeyKind::TagKeys
            | KeyKind::TransitiveTagKeys => true,
            KeyKind::Claim => {
                [":amr", ":scope", ":scp"].iter().any(|it| self.qualifier.ends_with(it))
            }
            _ => false,
        }
    }
}

impl FromStr for Key {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let lower = name.to_lowercase();
        let (prefix, _) = lower
            .split_once(':')
            .filter(|(prefix, rest)| !prefix.is_empty() && !rest.is_empty())
            .filter(|_| name.trim() == name && !name.contains(['$', '{', '}', '*', '?', '\'']))
            .ok_or_else(|| invalid!("{name:?} is not a condition key, such as aws:SourceIp"))?;
        let known = NAMES.iter().find_map(|(known, kind)| {
            let tag = lower.strip_prefix(&known.to_lowercase())?;
            (known.ends_with('/') != tag.is_empty()).then_some((*kind, tag))
        });
        let is_claim = !is_own_service(prefix)
            && lower.rsplit_once(':').is_some_and(|(issuer, claim)| {
                // Other services have keys such as `SERVICE:Scope`, and their names are no URLs.
                CLAIMS.contains(&claim)
                    || (ACCESS_TOKEN_CLAIMS.contains(&claim) && issuer.contains(['.', ':', '/']))
            });
        let other = if is_claim { KeyKind::Claim } else { KeyKind::Foreign };
        let (kind, qualifier) = known.unwrap_or((other, &lower));
        Ok(Self { kind, qualifier: qualifier.into(), name: name.into() })
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind && self.qualifier.bytes().eq(other.qualifier.bytes())
    }
}

impl Eq for Key {}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

//! What can be scaled, and its names in the API.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Error;
use crate::target::Tracking;

pub(crate) const NAMESPACE: &str = "dynamodb";
/// Begins the id in the ARN of each target of DynamoDB.
const ID_PREFIX: &str = "0d26";

/// A table, or one of its global indexes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Resource {
    /// The name of the table.
    pub table: String,
    /// The name of the global index. `None` for the table itself.
    pub index: Option<String>,
}

/// Which of a resource's two capacities is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// `ReadCapacityUnits`.
    Read,
    /// `WriteCapacityUnits`.
    Write,
}

/// The read or write capacity of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dimension {
    /// The table or index: `ResourceId`.
    pub resource: Resource,
    /// Read or write capacity: the last part of `ScalableDimension`.
    pub kind: Kind,
}

/// A hash of the [`Dimension`]. So a policy can name a target before it exists, and a recovered target keeps its ARN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TargetId(pub u128);

/// Provisioned units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Read capacity units per second.
    pub read: u64,
    /// Write capacity units per second.
    pub write: u64,
}

/// The account and the Region that appear in ARNs.
#[derive(Clone, Copy, Debug)]
pub struct Account<'a> {
    /// The name of the Region, such as `us-east-1`.
    pub region: &'a str,
    /// The account id of 12 digits.
    pub id: &'a str,
}

impl Resource {
    /// Returns the read or the write dimension of this resource.
    pub fn dimension(&self, kind: Kind) -> Dimension {
        Dimension { resource: self.clone(), kind }
    }

    fn parse(id: &str) -> Option<Self> {
        let (table, index) = match *id.splitn(5, '/').collect::<Vec<_>>() {
            ["table", table] => (table, None),
            ["table", table, "index", index] => (table, Some(index)),
            _ => return None,
        };
        let is_name = |name: &str| {
            (3..=255).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
        };
        (is_name(table) && index.is_none_or(is_name))
            .then(|| Self { table: table.to_owned(), index: index.map(str::to_owned) })
    }
}

/// The `ResourceId`.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "table/{}", self.table)?;
        self.index.iter().try_for_each(|index| write!(f, "/index/{index}"))
    }
}

impl Kind {
    /// Both kinds, read first.
    pub const ALL: [Self; 2] = [Self::Read, Self::Write];

    pub(crate) fn metric(self) -> &'static str {
        match self {
            Self::Read => "DynamoDBReadCapacityUtilization",
            Self::Write => "DynamoDBWriteCapacityUtilization",
        }
    }
}

impl Dimension {
    /// Returns the id that a target of this dimension has, whether or not one is registered.
    pub fn id(&self) -> TargetId {
        TargetId(hash(&format!("{} {}", self.resource, self.name())))
    }

    /// The `ScalableDimension`.
    pub(crate) fn name(&self) -> &'static str {
        match (&self.resource.index, self.kind) {
            (None, Kind::Read) => "dynamodb:table:ReadCapacityUnits",
            (None, Kind::Write) => "dynamodb:table:WriteCapacityUnits",
            (Some(_), Kind::Read) => "dynamodb:index:ReadCapacityUnits",
            (Some(_), Kind::Write) => "dynamodb:index:WriteCapacityUnits",
        }
    }

    pub(crate) fn parse(namespace: &str, resource_id: &str, name: &str) -> Result<Self, Error> {
        Resource::parse(resource_id)
            .filter(|_| namespace == NAMESPACE)
            .and_then(|resource| {
                let dimensions = Kind::ALL.map(|kind| resource.dimension(kind));
                dimensions.into_iter().find(|dimension| dimension.name() == name)
            })
            .ok_or_else(|| {
                Error::validation(
                    "Unsupported service namespace, resource type or scalable dimension",
                )
            })
    }
}

/// As errors name it.
impl fmt::Display for Dimension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, name) = (&self.resource, self.name());
        write!(
            f,
            "service namespace: {NAMESPACE}, resource ID: {resource}, scalable dimension: {name}"
        )
    }
}

impl Capacity {
    /// Returns the read or the write units.
    pub fn of(self, kind: Kind) -> u64 {
        match kind {
            Kind::Read => self.read,
            Kind::Write => self.write,
        }
    }

    pub(crate) fn with(self, kind: Kind, units: u64) -> Self {
        match kind {
            Kind::Read => Self { read: units, ..self },
            Kind::Write => Self { write: units, ..self },
        }
    }
}

impl Account<'_> {
    /// Returns the `ScalableTargetARN` of a target. [`Self::target_in`] reverses it.
    pub fn target_arn(self, target: TargetId) -> String {
        let Self { region, id } = self;
        let target = target.0;
        format!(
            "arn:aws:application-autoscaling:{region}:{id}:scalable-target/{ID_PREFIX}{target:032x}"
        )
    }

    /// `None` for the ARN of anything else than a target of this account and Region.
    pub fn target_in(self, arn: &str) -> Option<TargetId> {
        let digits = arn.rsplit_once('/')?.1.strip_prefix(ID_PREFIX)?;
        let id = TargetId(u128::from_str_radix(digits, 16).ok()?);
        (self.target_arn(id) == arn).then_some(id)
    }

    pub(crate) fn policy_arn(self, dimension: &Dimension, name: &str) -> String {
        format!("{}:policyName/{name}", self.part_arn("scalingPolicy", dimension))
    }

    /// The names that Amazon gives the alarms of a policy. Stator has no CloudWatch, so no call describes them.
    pub(crate) fn alarms(
        self,
        dimension: &Dimension,
        policy: &str,
        tracking: Tracking,
    ) -> Vec<Value> {
        let Self { region, id } = self;
        let mut kinds = vec!["AlarmHigh", "ProvisionedCapacityHigh"];
        if tracking.disable_scale_in != Some(true) {
            kinds.extend(["AlarmLow", "ProvisionedCapacityLow"]);
        }
        let alarm = |kind| {
            let unique = uuid(hash(&format!("{dimension} {policy} {kind}")));
            let name = format!("TargetTracking-{}-{kind}-{unique}", dimension.resource);
            let arn = format!("arn:aws:cloudwatch:{region}:{id}:alarm:{name}");
            json!({"AlarmName": name, "AlarmARN": arn})
        };
        kinds.into_iter().map(alarm).collect()
    }

    pub(crate) fn action_arn(self, dimension: &Dimension, name: &str) -> String {
        format!("{}:scheduledActionName/{name}", self.part_arn("scheduledAction", dimension))
    }

    /// The role that Amazon uses whatever a request names. Stator has no such role, and needs none.
    pub(crate) fn role_arn(self) -> String {
        format!(
            "arn:aws:iam::{}:role/aws-service-role/dynamodb.application-autoscaling.amazonaws.com/\
             AWSServiceRoleForApplicationAutoScaling_DynamoDBTable",
            self.id
        )
    }

    fn part_arn(self, part: &str, dimension: &Dimension) -> String {
        let Self { region, id } = self;
        let (target, resource) = (uuid(dimension.id().0), &dimension.resource);
        format!("arn:aws:autoscaling:{region}:{id}:{part}:{target}:resource/{NAMESPACE}/{resource}")
    }
}

/// A cryptographic hash, so that nobody can choose a name that collides with another's.
pub(crate) fn hash(text: &str) -> u128 {
    let digest = digest(&SHA256, text.as_bytes());
    digest.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}

pub(crate) fn uuid(bits: u128) -> String {
    let mut text = format!("{bits:032x}");
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

//! Secondary indexes: their settings, which requests decide.
//!
//! Source: public service model, `LocalSecondaryIndex`, `GlobalSecondaryIndex`; developer guide,
//! "Multi-attribute keys".

use serde::{Deserialize, Serialize};

use super::{KeySchemaElement, KeyType, OnDemandThroughput, ProvisionedThroughput, WarmThroughput};
use crate::key::KeyAttribute;

/// The key of a secondary index. A local index has one attribute of each kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexKeySchema {
    /// The HASH attributes in their order: 1 to 4.
    pub partition_keys: Vec<KeyAttribute>,
    /// The RANGE attributes in their order: up to 4.
    pub sort_keys: Vec<KeyAttribute>,
}

impl IndexKeySchema {
    /// The key attributes: HASH, then RANGE, in their order.
    pub fn attributes(&self) -> impl Iterator<Item = &KeyAttribute> {
        self.partition_keys.iter().chain(&self.sort_keys)
    }

    /// Whether the attribute is part of the key.
    pub fn contains(&self, name: &str) -> bool {
        self.attributes().any(|attribute| attribute.name == name)
    }

    /// The key as the API lists it.
    pub fn elements(&self) -> Vec<KeySchemaElement> {
        let element = |key_type| {
            move |attribute: &KeyAttribute| KeySchemaElement {
                attribute_name: attribute.name.clone(),
                key_type,
            }
        };
        self.partition_keys
            .iter()
            .map(element(KeyType::Hash))
            .chain(self.sort_keys.iter().map(element(KeyType::Range)))
            .collect()
    }
}

/// The attributes that an index holds beside its own key and the table's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "ProjectionShape", into = "ProjectionShape")]
pub enum Projection {
    /// All attributes of the item.
    All,
    /// No further attributes.
    KeysOnly,
    /// The attributes with these names.
    Include(Vec<String>),
}

impl Projection {
    /// The projection as DescribeTable answers it, with the `NonKeyAttributes` sorted by name.
    pub fn described(&self) -> Projection {
        let mut described = self.clone();
        if let Projection::Include(names) = &mut described {
            names.sort();
        }
        described
    }

    /// The `NonKeyAttributes`; empty unless some attributes are included by name.
    pub fn non_key_attributes(&self) -> &[String] {
        match self {
            Projection::All | Projection::KeysOnly => &[],
            Projection::Include(names) => names,
        }
    }
}

/// The kind of a [`Projection`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ProjectionType {
    /// All attributes.
    All,
    /// The named attributes.
    Include,
    /// Only keys.
    KeysOnly,
}

impl ProjectionType {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            ProjectionType::All => "ALL",
            ProjectionType::Include => "INCLUDE",
            ProjectionType::KeysOnly => "KEYS_ONLY",
        }
    }

    /// The type of that name.
    pub fn from_name(name: &str) -> Option<ProjectionType> {
        [ProjectionType::All, ProjectionType::Include, ProjectionType::KeysOnly]
            .into_iter()
            .find(|projection_type| projection_type.as_str() == name)
    }
}

/// A projection as the API writes it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ProjectionShape {
    projection_type: ProjectionType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    non_key_attributes: Option<Vec<String>>,
}

impl From<Projection> for ProjectionShape {
    fn from(projection: Projection) -> ProjectionShape {
        let (projection_type, non_key_attributes) = match projection {
            Projection::All => (ProjectionType::All, None),
            Projection::KeysOnly => (ProjectionType::KeysOnly, None),
            Projection::Include(names) => (ProjectionType::Include, Some(names)),
        };
        ProjectionShape { projection_type, non_key_attributes }
    }
}

impl TryFrom<ProjectionShape> for Projection {
    type Error = &'static str;

    fn try_from(shape: ProjectionShape) -> Result<Projection, &'static str> {
        match (shape.projection_type, shape.non_key_attributes) {
            (ProjectionType::All, None) => Ok(Projection::All),
            (ProjectionType::KeysOnly, None) => Ok(Projection::KeysOnly),
            (ProjectionType::Include, Some(names)) => Ok(Projection::Include(names)),
            _ => Err("NonKeyAttributes belong to INCLUDE and to it alone"),
        }
    }
}

/// A local secondary index: the table's partition key with another sort key. It is made with the
/// table and never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalSecondaryIndex {
    /// The name, unique among the table's indexes.
    pub index_name: String,
    /// The key of the index.
    pub key_schema: IndexKeySchema,
    /// The attributes that the index holds.
    pub projection: Projection,
}

/// A global secondary index: keys, placement and capacity of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalSecondaryIndex {
    /// The name, unique among the table's indexes.
    pub index_name: String,
    /// The key of the index.
    pub key_schema: IndexKeySchema,
    /// The attributes that the index holds.
    pub projection: Projection,
    /// The provisioned units, if the table is provisioned.
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Upper limits, if the table is on-demand.
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The units that requests asked the index to serve without a warm-up.
    pub warm_throughput: Option<WarmThroughput>,
}

/// The state of an index between its creation and its deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum IndexStatus {
    /// The index is being made or filled. It cannot be read yet.
    Creating,
    /// The index is in use.
    Active,
    /// The index is in use, and its capacity is being changed.
    Updating,
    /// The index is being deleted.
    Deleting,
}

/// A global index as a request defines it. Its key has only names; the attribute definitions of the request or of the
/// table have their types.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NewGlobalSecondaryIndex {
    /// The name of the index.
    pub index_name: String,
    /// The key: HASH elements, then RANGE elements.
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index shall hold.
    pub projection: Projection,
    /// The provisioned units, if the table is provisioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Upper limits, if the table is on-demand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The units that the index shall serve without a warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_throughput: Option<WarmThroughput>,
}

impl From<&GlobalSecondaryIndex> for NewGlobalSecondaryIndex {
    fn from(index: &GlobalSecondaryIndex) -> NewGlobalSecondaryIndex {
        NewGlobalSecondaryIndex {
            index_name: index.index_name.clone(),
            key_schema: index.key_schema.elements(),
            projection: index.projection.clone(),
            provisioned_throughput: index.provisioned_throughput,
            on_demand_throughput: index.on_demand_throughput,
            warm_throughput: index.warm_throughput,
        }
    }
}

/// A local index as a request defines it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NewLocalSecondaryIndex {
    /// The name of the index.
    pub index_name: String,
    /// The key: the table's partition key, then the sort key.
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index shall hold.
    pub projection: Projection,
}

impl From<&LocalSecondaryIndex> for NewLocalSecondaryIndex {
    fn from(index: &LocalSecondaryIndex) -> NewLocalSecondaryIndex {
        NewLocalSecondaryIndex {
            index_name: index.index_name.clone(),
            key_schema: index.key_schema.elements(),
            projection: index.projection.clone(),
        }
    }
}

/// One change of `GlobalSecondaryIndexUpdates`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GlobalSecondaryIndexUpdate {
    /// Makes an index and fills it from the table.
    Create(NewGlobalSecondaryIndex),
    /// Changes an index's capacity.
    Update(IndexCapacityUpdate),
    /// Removes an index.
    Delete(IndexName),
}

impl GlobalSecondaryIndexUpdate {
    /// The name of the index that is made, changed or removed.
    pub fn index_name(&self) -> &str {
        match self {
            GlobalSecondaryIndexUpdate::Create(new) => &new.index_name,
            GlobalSecondaryIndexUpdate::Update(update) => &update.index_name,
            GlobalSecondaryIndexUpdate::Delete(name) => &name.index_name,
        }
    }
}

/// New capacity of a global index. An absent member changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IndexCapacityUpdate {
    /// The name of the index.
    pub index_name: String,
    /// The provisioned units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Upper limits; -1 removes one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The units that the index shall serve without a warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_throughput: Option<WarmThroughput>,
}

/// The name of an index, as a structure of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IndexName {
    /// The name of the index.
    pub index_name: String,
}

//! The flags of the commands that create, change and delete tables.

use std::str::FromStr;

use clap::{ArgGroup, Args, ValueEnum};
use stator_model::ScalarType;
use stator_model::limits::VECTOR_DIMENSIONS_MAX;
use stator_model::table::{
    self, DistanceFunction, Projection, SearchSchemaElement, SearchSchemaElementType,
    VectorAttribute, VectorIndex,
};

const CREATE_EXAMPLES: &str = "Examples:
  stator create-table users id
  stator create-table orders customerId orderId --index byStatus=status,total:N --ttl expiresAt
  stator create-table sales id --index byDay=hash=tenant,hash=region,day,include=total --encryption managed
  stator create-table docs id --vector-index byText=embedding,384,cosine,hash=tenant,filter=year:N";

const STREAMS: [&str; 5] = ["keys-only", "new-image", "old-image", "new-and-old-images", "off"];
const CHANGES: [&str; 13] = [
    "vector_index",
    "index",
    "delete_index",
    "capacity",
    "stream",
    "ttl",
    "pitr",
    "deletion_protection",
    "insights",
    "max_units",
    "encryption",
    "table_class",
    "tag",
];

/// The flags of `stator create-table`.
#[derive(Debug, Args)]
#[command(after_help = CREATE_EXAMPLES)]
pub struct CreateTableOptions {
    /// The table.
    pub table: String,
    /// NAME for a string, NAME:N for a number, or NAME:B for binary.
    pub partition_key: KeyArgument,
    /// Written like the partition key.
    pub sort_key: Option<KeyArgument>,
    /// Add a local index. It takes the projection options of --index.
    #[arg(long, value_name = "NAME=SORT_KEY[,OPTIONS]")]
    pub local_index: Vec<IndexArgument>,
    /// The settings of the new table.
    #[command(flatten)]
    pub settings: TableSettingsOptions,
}

/// The flags of `stator update-table`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").args(CHANGES).required(true).multiple(true))]
pub struct UpdateTableOptions {
    /// The table.
    pub table: String,
    /// Delete a global index.
    #[arg(long, value_name = "NAME")]
    pub delete_index: Vec<String>,
    /// Contributor insights: count the keys that `top` shows, or only the throttled ones.
    #[arg(long, value_parser = ["on", "throttled", "off"])]
    pub insights: Option<String>,
    /// Apply --insights to this global index instead of the table.
    #[arg(long, value_name = "NAME", requires = "insights")]
    pub insights_index: Option<String>,
    /// The settings to change.
    #[command(flatten)]
    pub settings: TableSettingsOptions,
}

/// The flags that `create-table` and `update-table` share.
#[derive(Debug, Args)]
pub struct TableSettingsOptions {
    /// Add a global index. The first key is the partition key, or else each hash=KEY is a part of it. The other keys are the sort key.
    /// It projects all attributes, unless it has projection=keys-only, or include=ATTRIBUTE for each attribute.
    #[arg(long, value_name = "NAME=KEY[,SORT_KEY][,OPTIONS]")]
    pub index: Vec<IndexArgument>,
    /// Create a vector index. The options are cosine (the default), euclidean or dot-product, hash=KEY, several filter=KEY, and the
    /// projection options of --index.
    #[arg(long, value_name = "NAME=ATTRIBUTE,DIMENSIONS[,OPTIONS]")]
    pub vector_index: Vec<VectorIndexArgument>,
    /// `on-demand`, or read and write capacity units such as 100,20. Global indexes without units get the table's.
    #[arg(long)]
    pub capacity: Option<Capacity>,
    /// The most read and write units a second of an on-demand table, such as 1000,200, or `off`.
    #[arg(long, value_name = "READ,WRITE")]
    pub max_units: Option<MaxUnits>,
    /// The key that protects the table: `master`, `managed`, or the name or ARN of your own key in the key service.
    #[arg(long, value_name = "KEY", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub encryption: Option<String>,
    /// The table class. `infrequent-access` compresses items.
    #[arg(long, value_parser = ["standard", "infrequent-access"])]
    pub table_class: Option<String>,
    /// Set a tag.
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag)]
    pub tag: Vec<(String, String)>,
    /// What the table's stream records.
    #[arg(long, value_parser = STREAMS)]
    pub stream: Option<String>,
    /// The time-to-live attribute, or `off`.
    #[arg(long, value_name = "ATTRIBUTE")]
    pub ttl: Option<String>,
    /// Point-in-time recovery.
    #[arg(long, value_enum)]
    pub pitr: Option<Switch>,
    /// Refuse to delete the table.
    #[arg(long, value_enum)]
    pub deletion_protection: Option<Switch>,
}

/// The flags of `stator delete-table`.
#[derive(Debug, Args)]
pub struct DeleteTableOptions {
    /// The table.
    pub table: String,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub yes: bool,
}

/// The value of a flag that enables or disables a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    /// Enabled.
    On,
    /// Disabled.
    Off,
}

/// The value of `--capacity`: a billing mode with its units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capacity {
    /// The billing mode `PAY_PER_REQUEST`.
    OnDemand,
    /// The billing mode `PROVISIONED`.
    Provisioned {
        /// Read capacity units, at least 1.
        read: u64,
        /// Write capacity units, at least 1.
        write: u64,
    },
}

/// The value of `--max-units`: the read and write units, or `None` for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaxUnits(pub Option<(u64, u64)>);

/// A key attribute as typed: `NAME` or `NAME:TYPE`.
#[derive(Clone, Debug)]
pub struct KeyArgument {
    /// The name of the attribute.
    pub name: String,
    /// Without one, the attribute has the type that another key gives it, or is a string.
    pub scalar_type: Option<ScalarType>,
}

/// A secondary index as typed: its name, `=`, and its keys.
#[derive(Clone, Debug)]
pub struct IndexArgument {
    /// The name of the index.
    pub name: String,
    /// The attributes of the partition key and then of the sort key. A local index has only its sort key here.
    pub keys: Vec<KeyArgument>,
    /// How many of `keys` are the partition key of a global index.
    pub partition_keys: usize,
    /// The attributes that the index has beside the keys.
    pub projection: Projection,
}

/// The parsed value of `--vector-index`.
#[derive(Clone, Debug)]
pub struct VectorIndexArgument {
    /// The index.
    pub index: VectorIndex,
    /// The attributes of its search schema.
    pub keys: Vec<KeyArgument>,
}

impl FromStr for VectorIndexArgument {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str =
            "write the name, the attribute and 1 to 4096 dimensions, such as byText=embedding,384";
        let (name, parts) = text.split_once('=').ok_or(FORM)?;
        check_index_name(name)?;
        let mut parts = parts.split(',').map(str::trim);
        let (Some(attribute), Some(Ok(dimensions @ 1..=VECTOR_DIMENSIONS_MAX))) =
            (parts.next(), parts.next().map(str::parse))
        else {
            return Err(FORM);
        };
        let (mut distance_function, mut search_schema, mut keys) =
            (DistanceFunction::Cosine, Vec::new(), Vec::new());
        let (projection, parts) = split_projection(parts)?;
        for part in parts {
            match (part.split_once('='), part.to_ascii_lowercase().as_str()) {
                (None, "cosine") => distance_function = DistanceFunction::Cosine,
                (None, "euclidean") => distance_function = DistanceFunction::Euclidean,
                (None, "dot-product" | "dot_product") => {
                    distance_function = DistanceFunction::DotProduct
                }
                (Some((role @ ("hash" | "filter"), key)), _) => {
                    let key: KeyArgument = key.parse()?;
                    let role = if role == "hash" {
                        SearchSchemaElementType::Hash
                    } else {
                        SearchSchemaElementType::InlineFilter
                    };
                    search_schema.push(SearchSchemaElement {
                        attribute_name: key.name.clone(),
                        search_schema_element_type: role,
                    });
                    keys.push(key);
                }
                _ => {
                    return Err(
                        "the options are cosine, euclidean, dot-product, hash=KEY, filter=KEY, projection=keys-only and include=ATTRIBUTE",
                    );
                }
            }
        }
        let (index_name, vector_attribute) =
            (name.to_owned(), VectorAttribute { attribute_name: attribute.to_owned() });
        Ok(Self {
            index: VectorIndex {
                index_name,
                vector_attribute,
                dimensions,
                distance_function,
                projection,
                search_schema,
            },
            keys,
        })
    }
}

/// Takes the options `projection=` and `include=` out of the parts of an index.
fn split_projection<'a>(
    parts: impl Iterator<Item = &'a str>,
) -> Result<(Projection, Vec<&'a str>), &'static str> {
    let mut projection = None;
    let mut others = Vec::new();
    for part in parts {
        match (part.split_once('='), &mut projection) {
            (Some(("projection", "all")), None) => projection = Some(Projection::All),
            (Some(("projection", "keys-only")), None) => projection = Some(Projection::KeysOnly),
            (Some(("include", name)), None) => {
                projection = Some(Projection::Include(vec![name.to_owned()]));
            }
            (Some(("include", name)), Some(Projection::Include(names))) => {
                names.push(name.to_owned())
            }
            (Some(("projection" | "include", _)), _) => {
                return Err(
                    "write projection=all, projection=keys-only, or else include=ATTRIBUTE for each attribute",
                );
            }
            // Both would silently become a sort key.
            (None, _) if part == "keys-only" => return Err("write projection=keys-only"),
            (None, Some(Projection::Include(_))) => {
                return Err("write the keys first, and then include=ATTRIBUTE for each attribute");
            }
            _ => others.push(part),
        }
    }
    Ok((projection.unwrap_or(Projection::All), others))
}

fn tag(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE, such as team=shop")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// The service would refuse a wrong name only after `update-table` has deleted other indexes.
fn check_index_name(name: &str) -> Result<(), &'static str> {
    table::is_table_name(name)
        .then_some(())
        .ok_or("an index name has 3 to 255 letters, digits, underscores, dots or hyphens")
}

impl FromStr for Capacity {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "on-demand" {
            return Ok(Self::OnDemand);
        }
        match text.split_once(',').map(|(read, write)| (read.trim().parse(), write.trim().parse()))
        {
            Some((Ok(read @ 1..), Ok(write @ 1..))) => Ok(Self::Provisioned { read, write }),
            _ => Err("write on-demand, or read and write capacity units such as 100,20"),
        }
    }
}

impl FromStr for MaxUnits {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(Capacity::Provisioned { read, write }) => Ok(Self(Some((read, write)))),
            _ if text == "off" => Ok(Self(None)),
            _ => Err("write off, or read and write units such as 1000,200"),
        }
    }
}

impl FromStr for KeyArgument {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, scalar_type) = match text.rsplit_once(':') {
            // `id,n` and `n=N` are more likely mistakes than names, and a key cannot be changed later.
            None if !text.contains([',', '=']) => (text, None),
            Some((name, "S" | "s")) => (name, Some(ScalarType::S)),
            Some((name, "N" | "n")) => (name, Some(ScalarType::N)),
            Some((name, "B" | "b")) => (name, Some(ScalarType::B)),
            _ => return Err("write each key as NAME, NAME:S, NAME:N or NAME:B"),
        };
        Ok(Self { name: name.to_owned(), scalar_type })
    }
}

impl FromStr for IndexArgument {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, keys) =
            text.split_once('=').ok_or("write the name and the key, such as byTotal=total:N")?;
        check_index_name(name)?;
        let (projection, parts) = split_projection(keys.split(',').map(str::trim))?;
        let of_partition = parts.iter().filter_map(|part| part.strip_prefix("hash="));
        let others = parts.iter().copied().filter(|part| !part.starts_with("hash="));
        let partition_keys = of_partition.clone().count().max(1);
        let keys = of_partition.chain(others).map(str::parse).collect::<Result<_, _>>()?;
        Ok(Self { name: name.to_owned(), keys, partition_keys, projection })
    }
}

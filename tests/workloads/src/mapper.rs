//! Writes requests as JSON, with the defaults and placeholders of three object mappers.
//!
//! The shapes were recorded from PynamoDB 6.1, Dynamoose 4.2 and the enhanced client of the AWS SDK for Java 2.57.

use serde_json::{Map, Value, json};

use crate::application::Workload;
use crate::item::{Attribute, EXPIRES, PARTITION_KEY, SORT_KEY};
use crate::request::{Action, Condition, INDEX, Operation, PLACED, Query, STATUS, Source, Write};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mapper {
    PynamoDb,
    Dynamoose,
    JavaEnhanced,
}

impl Mapper {
    pub(crate) fn body(self, operation: &Operation) -> Value {
        let body = match operation {
            Operation::CreateTable(table, workload) => return definition(table, *workload),
            Operation::DescribeTable(table)
            | Operation::DeleteTable(table)
            | Operation::DescribeTtl(table) => return json!({"TableName": table}),
            Operation::EnableTtl(table) => {
                let ttl = json!({"Enabled": true, "AttributeName": EXPIRES});
                return json!({"TableName": table, "TimeToLiveSpecification": ttl});
            }
            Operation::DescribeStream { arn, after } => {
                return with(json!({"StreamArn": arn}), "ExclusiveStartShardId", after.clone());
            }
            Operation::GetShardIterator { arn, shard } => {
                return json!({"StreamArn": arn, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"});
            }
            Operation::GetRecords(iterator) => return json!({"ShardIterator": iterator}),
            Operation::Get { key, is_consistent } => {
                json!({"TableName": key.table, "Key": key.to_json(), "ConsistentRead": is_consistent})
            }
            Operation::Write(write) => {
                with(self.write(write), "ReturnValues", self.return_values(&write.action).into())
            }
            Operation::BatchWrite(writes) => batch(writes),
            Operation::TransactGet(keys) => {
                let gets = keys.iter();
                let gets =
                    gets.map(|key| json!({"Get": {"TableName": key.table, "Key": key.to_json()}}));
                json!({"TransactItems": gets.collect::<Value>()})
            }
            Operation::TransactWrite { writes, token } => {
                let items = writes.iter().map(|write| match write.action {
                    Action::Put(_) => json!({"Put": self.write(write)}),
                    Action::Update { .. } => json!({"Update": self.write(write)}),
                    Action::Delete => json!({"Delete": self.write(write)}),
                });
                json!({"TransactItems": items.collect::<Value>(), "ClientRequestToken": format!("{token:032x}")})
            }
            Operation::Query(query) => self.query(query),
            Operation::QueryIndex { table, status, limit } => {
                let body = json!({"TableName": table, "IndexName": INDEX, "Limit": limit});
                self.key_condition(body, (STATUS, &Attribute::text(*status)), None)
            }
            Operation::Scan { table, source, after } => {
                let body = match source {
                    Source::Items => json!({"TableName": table, "ConsistentRead": true}),
                    Source::Keys => {
                        let keys = format!("{PARTITION_KEY}, {SORT_KEY}");
                        json!({"TableName": table, "ConsistentRead": true, "ProjectionExpression": keys})
                    }
                    Source::Index(name) => json!({"TableName": table, "IndexName": name}),
                };
                with(body, "ExclusiveStartKey", after.clone())
            }
        };
        with(body, "ReturnConsumedCapacity", (self == Self::PynamoDb).then_some("TOTAL").into())
    }

    /// Returns the `ReturnValues` that the mapper asks for by default.
    pub(crate) fn return_values(self, action: &Action) -> Option<&'static str> {
        match (action, self) {
            (Action::Update { .. }, _) => Some("ALL_NEW"),
            (Action::Delete, Self::JavaEnhanced) => Some("ALL_OLD"),
            (Action::Put(_) | Action::Delete, _) => None,
        }
    }

    fn write(self, write: &Write) -> Value {
        let mut body = json!({"TableName": write.key.table});
        let mut placeholders = Placeholders::new(self);
        let conditions: Vec<_> =
            write.conditions.iter().map(|condition| placeholders.condition(condition)).collect();
        if !conditions.is_empty() {
            body["ConditionExpression"] = conditions.join(" AND ").into();
        }
        match &write.action {
            Action::Put(item) => body["Item"] = item.to_json(),
            Action::Update { set, increment } => {
                body["Key"] = write.key.to_json();
                body["UpdateExpression"] = placeholders.update(set, *increment).into();
            }
            Action::Delete => body["Key"] = write.key.to_json(),
        }
        placeholders.add_to(body)
    }

    fn query(self, query: &Query) -> Value {
        let body = json!({"TableName": query.table, "ConsistentRead": true, "Limit": query.limit});
        let body = with(body, "ScanIndexForward", (!query.is_forward).then_some(false).into());
        let partition = Attribute::text(query.partition.clone());
        self.key_condition(body, (PARTITION_KEY, &partition), query.between)
    }

    fn key_condition(
        self,
        mut body: Value,
        (name, value): (&str, &Attribute),
        between: Option<(i64, i64)>,
    ) -> Value {
        let mut placeholders = Placeholders::new(self);
        let mut condition = if self == Self::Dynamoose {
            let name = placeholders.define_name("#qha".to_owned(), name);
            format!("{name} = {}", placeholders.define_value(":qhv".to_owned(), value))
        } else {
            placeholders.assignment(name, value)
        };
        if let Some((first, last)) = between {
            let name = placeholders.name(SORT_KEY);
            let first = placeholders.value("first", &Attribute::N(first));
            let last = placeholders.value("last", &Attribute::N(last));
            condition = format!("({condition} AND {name} BETWEEN {first} AND {last})");
        }
        body["KeyConditionExpression"] = condition.into();
        placeholders.add_to(body)
    }
}

/// The names and values of the expressions of one request.
struct Placeholders {
    mapper: Mapper,
    names: Map<String, Value>,
    values: Map<String, Value>,
}

impl Placeholders {
    fn new(mapper: Mapper) -> Self {
        Self { mapper, names: Map::new(), values: Map::new() }
    }

    fn name(&mut self, name: &str) -> String {
        let placeholder = match self.mapper {
            Mapper::PynamoDb => {
                let known = self.names.iter().find(|(_, known)| *known == name);
                known.map_or_else(|| format!("#{}", self.names.len()), |(it, _)| it.clone())
            }
            Mapper::Dynamoose => format!("#a{}", self.names.len()),
            Mapper::JavaEnhanced => format!("#AMZN_MAPPED_{name}"),
        };
        self.define_name(placeholder, name)
    }

    /// Only Java's placeholders contain the `label`. Dynamoose numbers a value like the name before it.
    fn value(&mut self, label: &str, value: &Attribute) -> String {
        let placeholder = match self.mapper {
            Mapper::PynamoDb => format!(":{}", self.values.len()),
            Mapper::Dynamoose => format!(":v{}", self.values.len().max(self.names.len() - 1)),
            Mapper::JavaEnhanced => format!(":{label}"),
        };
        self.define_value(placeholder, value)
    }

    fn define_name(&mut self, placeholder: String, name: &str) -> String {
        self.names.insert(placeholder.clone(), name.into());
        placeholder
    }

    fn define_value(&mut self, placeholder: String, value: &Attribute) -> String {
        self.values.insert(placeholder.clone(), value.to_json());
        placeholder
    }

    fn assignment(&mut self, name: &str, value: &Attribute) -> String {
        format!("{} = {}", self.name(name), self.value(&format!("AMZN_MAPPED_{name}"), value))
    }

    fn condition(&mut self, condition: &Condition) -> String {
        let space = if self.mapper == Mapper::JavaEnhanced { "" } else { " " };
        match condition {
            Condition::Missing(PARTITION_KEY) if self.mapper == Mapper::Dynamoose => {
                let name = self.define_name("#__hash_key".to_owned(), PARTITION_KEY);
                format!("attribute_not_exists({name})")
            }
            Condition::Missing(name) => format!("attribute_not_exists{space}({})", self.name(name)),
            Condition::Exists(name) => format!("attribute_exists{space}({})", self.name(name)),
            Condition::Equals(name, value) => {
                format!("{} = {}", self.name(name), self.value(&format!("old_{name}_value"), value))
            }
        }
    }

    fn update(&mut self, set: &[(&str, Attribute)], increment: Option<&str>) -> String {
        let mut set: Vec<_> =
            set.iter().map(|(name, value)| self.assignment(name, value)).collect();
        let mut clauses = Vec::new();
        if let Some(name) = increment {
            let counter = self.name(name);
            let delta = self.value(&format!("AMZN_MAPPED_{name}_Delta"), &Attribute::N(1));
            if self.mapper == Mapper::JavaEnhanced {
                let start = self.value(&format!("AMZN_MAPPED_{name}_Start"), &Attribute::N(0));
                set.push(format!("{counter} = if_not_exists({counter}, {start}) + {delta}"));
            } else {
                clauses.push(format!("ADD {counter} {delta}"));
            }
        }
        if !set.is_empty() {
            clauses.push(format!("SET {}", set.join(", ")));
        }
        if self.mapper == Mapper::PynamoDb {
            clauses.reverse();
        }
        clauses.join(" ")
    }

    fn add_to(self, body: Value) -> Value {
        let filled = |map: Map<_, _>| Value::from((!map.is_empty()).then_some(map));
        let body = with(body, "ExpressionAttributeNames", filled(self.names));
        with(body, "ExpressionAttributeValues", filled(self.values))
    }
}

/// Adds a member, unless it is null.
fn with(mut body: Value, name: &str, value: Value) -> Value {
    if !value.is_null() {
        body[name] = value;
    }
    body
}

/// All writes of a batch are for one table.
fn batch(writes: &[Write]) -> Value {
    let requests = writes.iter().map(|write| match &write.action {
        Action::Put(item) => json!({"PutRequest": {"Item": item.to_json()}}),
        Action::Delete => json!({"DeleteRequest": {"Key": write.key.to_json()}}),
        Action::Update { .. } => unreachable!("a batch has no updates"),
    });
    let table = writes[0].key.table.as_str();
    json!({"RequestItems": {table: requests.collect::<Value>()}})
}

fn definition(table: &str, workload: Workload) -> Value {
    let schema = |keys: &[(&str, &str)]| -> Value {
        let keys = keys.iter().zip(["HASH", "RANGE"]);
        keys.map(|((name, _), role)| json!({"AttributeName": name, "KeyType": role})).collect()
    };
    let mut attributes = vec![(PARTITION_KEY, "S")];
    if matches!(workload, Workload::Jobs | Workload::Series | Workload::SingleTable) {
        attributes.push((SORT_KEY, "N"));
    }
    let mut body = json!({"TableName": table, "BillingMode": "PAY_PER_REQUEST"});
    body["KeySchema"] = schema(&attributes);
    for name in workload.indexes() {
        let keys = match *name {
            INDEX => vec![(STATUS, "S"), (PLACED, "N")],
            overloaded => vec![(overloaded, "S")],
        };
        let index = json!({"IndexName": name, "KeySchema": schema(&keys), "Projection": {"ProjectionType": "ALL"}});
        let mut indexes = body["GlobalSecondaryIndexes"].as_array().cloned().unwrap_or_default();
        indexes.push(index);
        body["GlobalSecondaryIndexes"] = indexes.into();
        attributes.extend(keys);
    }
    if workload.has_stream() {
        body["StreamSpecification"] =
            json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
    }
    let define = |(name, kind): (&str, &str)| json!({"AttributeName": name, "AttributeType": kind});
    body["AttributeDefinitions"] = attributes.into_iter().map(define).collect();
    body
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::Key;

    #[test]
    fn an_update_has_the_shape_that_each_mapper_sends() {
        let key = Key::new("table", "a", None);
        let versioned = Write::update(&key, vec![("title", Attribute::text("t"))], Some("version"))
            .only_if(Condition::Equals("version", Attribute::N(1)));
        let check = |mapper: Mapper, write: &Write, condition: Option<&str>, update: &str| {
            let body = mapper.body(&Operation::Write(write.clone()));
            assert_eq!(body["ConditionExpression"].as_str(), condition);
            assert_eq!(body["UpdateExpression"], update);
            assert_eq!(body["ReturnValues"], "ALL_NEW");
            assert_eq!(body["ReturnConsumedCapacity"] == "TOTAL", mapper == Mapper::PynamoDb);
        };
        check(Mapper::PynamoDb, &versioned, Some("#0 = :0"), "SET #1 = :1 ADD #0 :2");
        check(Mapper::Dynamoose, &versioned, Some("#a0 = :v0"), "ADD #a2 :v2 SET #a1 = :v1");
        check(
            Mapper::JavaEnhanced,
            &Write::update(&key, Vec::new(), Some("n")),
            None,
            "SET #AMZN_MAPPED_n = if_not_exists(#AMZN_MAPPED_n, :AMZN_MAPPED_n_Start) + :AMZN_MAPPED_n_Delta",
        );
    }
}

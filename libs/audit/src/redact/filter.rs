//! Copies the allowed members of a JSON body, within a size limit.
//!
//! Services ignore unknown members, so a caller can pad a valid request with any JSON. The filter therefore parses one level at a
//! time and gives each member a share of the limit. A marker replaces only the value that is too large or malformed.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{Redacted, members};
use crate::Category;

/// `CloudTrail`'s limit for the parameters, and for the response.
const MANAGEMENT_BYTES_MAX: usize = 100 << 10;
/// One KiB, the longest table ARN, for each allowed member.
const DATA_BYTES_MAX: usize = members::DATA.len() << 10;
const MARKER_BYTES: usize = r#"{"omitted":"too large"}"#.len();
/// No API nests deeper. Each level scans its text once more.
const DEPTH_MAX: usize = 8;

struct Filter {
    category: Category,
    is_complete: bool,
}

/// The allowed members of an object, or the elements of an array with empty names.
type Children<'a> = Vec<(String, &'a str)>;

pub(super) fn body(bytes: &[u8], category: Category) -> Redacted {
    let is_management = category == Category::Management;
    let mut filter = Filter { category, is_complete: is_management };
    let bytes_max = if is_management { MANAGEMENT_BYTES_MAX } else { DATA_BYTES_MAX };
    let (value, _) = match String::from_utf8_lossy(bytes).trim_ascii_start() {
        json if json.starts_with('{') => filter.value(json, bytes_max, 0),
        _ => filter.omit("malformed"),
    };
    Redacted { value, is_complete: filter.is_complete }
}

impl Filter {
    /// Returns the filtered value and its size. `bytes_max` must have space for a marker.
    fn value(&mut self, json: &str, bytes_max: usize, depth: usize) -> (Value, usize) {
        if !json.starts_with(['{', '[']) {
            return self.scalar(json, bytes_max);
        }
        let Ok(children) = serde_json::Deserializer::from_str(json).deserialize_any(&mut *self)
        else {
            return self.omit("malformed");
        };
        let reserved = children.iter().map(|(name, _)| name.len() + r#""":,"#.len() + MARKER_BYTES);
        let mut size = "{}".len() + reserved.sum::<usize>();
        if size > bytes_max || depth == DEPTH_MAX {
            return self.omit("too large");
        }
        // Short children go first, and leave the rest of their share to the long ones.
        let mut pending: Vec<_> = children.into_iter().enumerate().collect();
        pending.sort_by_key(|(_, (_, json))| json.len());
        let (count, mut kept) = (pending.len(), BTreeMap::new());
        for (position, (name, json)) in pending {
            let share = (bytes_max - size) / (count - kept.len());
            let (value, used) = self.value(json, MARKER_BYTES + share, depth + 1);
            size = size + used - MARKER_BYTES;
            kept.insert(position, (name, value));
        }
        let kept = kept.into_values();
        (
            if json.starts_with('{') {
                kept.collect()
            } else {
                kept.map(|(_, value)| value).collect()
            },
            size,
        )
    }

    fn scalar(&mut self, json: &str, bytes_max: usize) -> (Value, usize) {
        let Ok(mut value) = serde_json::from_str::<Value>(json) else {
            return self.omit("malformed");
        };
        // IAM's quotas do not count white space, so a valid policy can exceed the limit.
        if let Value::String(text) = &mut value
            && json.len() > bytes_max
        {
            let mut follows_space = false;
            text.retain(|c| {
                let is_repeated = follows_space && c.is_ascii_whitespace();
                follows_space = c.is_ascii_whitespace();
                !is_repeated
            });
        }
        let size = value.to_string().len();
        if size > bytes_max { self.omit("too large") } else { (value, size) }
    }

    fn omit(&mut self, reason: &str) -> (Value, usize) {
        self.is_complete = false;
        (json!({"omitted": reason}), MARKER_BYTES)
    }

    fn allows(&self, name: &str, json: &str) -> bool {
        if self.category == Category::Data {
            return members::DATA.contains(&name)
                && !json.starts_with(['{', '['])
                && json != "null";
        }
        match lower_first(name).as_str() {
            // The user information and the query of a URL may hold credentials.
            "location" | "url" | "address" | "path" => {
                serde_json::from_str::<String>(json).is_ok_and(|url| !url.contains(['@', '?', '#']))
            }
            // A tag's key and value are strings. An item's are objects.
            "key" | "value" => json.starts_with('"'),
            "credentials" | "accessKey" => json.starts_with('{'),
            name => members::MANAGEMENT.contains(name),
        }
    }
}

impl<'a> Visitor<'a> for &mut Filter {
    type Value = Children<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Children<'a>, A::Error> {
        let mut members = BTreeMap::new();
        while let Some((name, json)) = map.next_entry::<String, &RawValue>()? {
            // An ignored `tableName` must not replace the effective `TableName`.
            if self.allows(&name, json.get()) && !members.contains_key(&name) {
                self.is_complete &= members.insert(lower_first(&name), json.get()).is_none();
            } else {
                self.is_complete = false;
            }
        }
        Ok(members.into_iter().collect())
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut array: A) -> Result<Children<'a>, A::Error> {
        let mut elements = Vec::new();
        while let Some(json) = array.next_element::<&RawValue>()? {
            // This many elements already make the array too large.
            if elements.len() <= MANAGEMENT_BYTES_MAX / MARKER_BYTES {
                elements.push((String::new(), json.get()));
            }
        }
        Ok(elements)
    }
}

fn lower_first(name: &str) -> String {
    let mut name = name.to_owned();
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    name
}

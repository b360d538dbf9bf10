//! Random expressions, compared with interpreters that exist only for these tests.
//!
//! An expression is generated as a tree, written as text, parsed and applied. A naive interpreter of the tree must have
//! the same result. The interpreters share no code with the product: they compare values in a canonical form, and
//! updated lists are maps from old positions to elements.

mod conditions;
mod garbage;
mod updates;
mod values;

use std::collections::BTreeMap;

use crate::value::AttributeValue;

use self::values::Path;

/// Writes expressions, and collects their placeholders.
#[derive(Debug, Default)]
struct Writer {
    names: BTreeMap<String, String>,
    values: BTreeMap<String, AttributeValue>,
}

impl Writer {
    fn value(&mut self, value: &AttributeValue) -> String {
        let placeholder = format!(":v{}", self.values.len());
        self.values.insert(placeholder.clone(), value.clone());
        placeholder
    }

    /// Writes long names as they are, and short ones as placeholders.
    fn path(&mut self, path: &Path) -> String {
        let mut text = self.name(&path.attribute);
        for step in &path.steps {
            match step {
                values::Step::Member(name) => {
                    text.push('.');
                    text.push_str(&self.name(name));
                }
                values::Step::Element(index) => text.push_str(&format!("[{index}]")),
            }
        }
        text
    }

    fn name(&mut self, name: &str) -> String {
        if name.len() > 1 {
            return name.to_owned();
        }
        let placeholder = format!("#{name}");
        self.names.insert(placeholder.clone(), name.to_owned());
        placeholder
    }

    fn context(&self) -> super::ExpressionContext<'_> {
        super::ExpressionContext::new(Some(&self.names), Some(&self.values))
    }
}

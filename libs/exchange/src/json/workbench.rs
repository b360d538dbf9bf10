//! Finds the items in a model of NoSQL Workbench: `DataModel[].TableData` and `DataModel[].TableFacets[].TableData`.

use super::item::{elements, value_of};
use crate::fault::{Fault, listed, shown};

/// What is read of a model.
pub(super) struct Selection {
    /// The offset behind the opening bracket of each list of items, ascending.
    pub(super) lists: Vec<usize>,
    /// Names the tables that are left out.
    pub(super) left_out: Option<Fault>,
    /// The model has a table with the wanted name.
    pub(super) is_by_name: bool,
}

/// Selects the wanted table, or the only one. Without a wanted name it selects the first. `None` if the list has no tables.
pub(super) fn select(model: &[u8], wanted: Option<&str>) -> Option<Selection> {
    let named = |table| {
        let name: String = serde_json::from_slice(value_of(table, "TableName")?).ok()?;
        Some((name, table))
    };
    let mut tables: Vec<_> = elements(model).map(named).collect::<Option<_>>()?;
    tables.first()?;
    let by_name = tables.iter().position(|(name, _)| Some(name.as_str()) == wanted);
    let first = (wanted.is_none() || tables.len() == 1).then_some(0);
    let selected = by_name.or(first).map(|at| tables.remove(at));
    let others = listed(tables.iter().map(|(name, _)| shown(name)));
    let Some((_, table)) = selected else {
        let wanted = shown(wanted.unwrap_or_default());
        let fault = Fault::new(format!("the model has no table {wanted}; it has {others}"));
        return Some(Selection { lists: Vec::new(), left_out: Some(fault), is_by_name: false });
    };
    let facets = elements(value_of(table, "TableFacets").unwrap_or_default());
    let mut lists: Vec<usize> = facets
        .chain([table])
        .filter_map(|owner| value_of(owner, "TableData")?.strip_prefix(b"["))
        .map(|list| list.as_ptr().addr() - model.as_ptr().addr())
        .collect();
    lists.sort_unstable();
    let left_out = (!tables.is_empty())
        .then(|| Fault::new(format!("the model's other tables are left out: {others}")));
    Some(Selection { lists, left_out, is_by_name: by_name.is_some() })
}

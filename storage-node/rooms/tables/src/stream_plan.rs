//! Planning how streams are enabled and disabled. Pure.

use stator_catalog::rows::{StreamRow, TableRow};
use stator_model::operations::stream_label;
use stator_model::table::StreamViewType;

/// Disabled streams that a table's row keeps besides the last one. Their records may still be read.
const DISABLED_KEPT_MAX: usize = 50;

/// Returns the view type of the enabled stream, or `None` without one.
pub(super) fn view_type(row: &TableRow) -> Option<StreamViewType> {
    let enabled = row.streams.last().filter(|stream| stream.is_enabled())?;
    Some(enabled.view.into())
}

/// The label of the newest stream, enabled or not.
pub(super) fn latest_label(row: &TableRow) -> Option<String> {
    let newest = row.streams.last()?;
    Some(stream_label(newest.enabled_millis))
}

/// Enables or disables the stream of `row`. Returns whether the table's changes have other readers now, so that its partitions
/// have to be told.
pub fn take_stream(row: &mut TableRow, wanted: Option<StreamViewType>, now_millis: u64) -> bool {
    match (view_type(row), wanted) {
        (None, Some(view)) => {
            let last = row.streams.last();
            // The time identifies the stream, and the clock may have been set back.
            let after_last = last.map_or(0, |stream| stream.enabled_millis + 1);
            row.streams.push(StreamRow {
                enabled_millis: now_millis.max(after_last),
                view: view.into(),
                disabled_millis: None,
            });
            let surplus = row.streams.len().saturating_sub(DISABLED_KEPT_MAX + 1);
            row.streams.drain(..surplus);
            true
        }
        (Some(_), None) => {
            if let Some(stream) = row.streams.last_mut() {
                stream.disabled_millis = Some(now_millis);
            }
            true
        }
        _ => false,
    }
}

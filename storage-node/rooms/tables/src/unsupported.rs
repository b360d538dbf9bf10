//! Settings that a node cannot act on, such as encryption without a master key.

/// What a node does with a setting that it cannot act on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum UnsupportedSettings {
    /// Refuses the request before any effect, as `serve` does.
    #[default]
    Refuse,
    /// Stores and describes the setting, as `dev` does, so that programs written for DynamoDB run.
    Store,
}

//! Settings that a node cannot act on, such as encryption without a master key.

/// `dev` stores and describes them, so that programs written for DynamoDB run. `serve` refuses them before any effect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum UnsupportedSettings {
    #[default]
    Refuse,
    Store,
}

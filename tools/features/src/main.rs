//! Selects the features of dependencies for test builds. `Cargo.toml` says why.

fn main() {}

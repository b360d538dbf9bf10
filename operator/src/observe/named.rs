//! Reads an object whose name comes from a manifest.

use std::fmt::Debug;

use kube::Api;
use serde::de::DeserializeOwned;

/// Reads by a name that nobody has validated.
pub trait GetNamed<K> {
    /// Returns the object, or `None` if there is none.
    ///
    /// An invalid name such as `shop/orders` gives `None` without a request, because it would change the request's path.
    fn get_named(&self, name: &str) -> impl Future<Output = kube::Result<Option<K>>> + Send;
}

impl<K: Clone + Debug + DeserializeOwned + Send + Sync> GetNamed<K> for Api<K> {
    async fn get_named(&self, name: &str) -> kube::Result<Option<K>> {
        let is_name = name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '-' | '.'));
        if is_name { self.get_opt(name).await } else { Ok(None) }
    }
}

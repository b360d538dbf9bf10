//! A state table in memory.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_operator::service::{ServiceError, StateService};

/// JSON by partition key and entry name.
type Entries = BTreeMap<(String, String), String>;

/// `None` while the table does not exist.
#[derive(Clone, Default)]
pub(crate) struct FakeState(pub(crate) Arc<Mutex<Option<Entries>>>);

impl StateService for FakeState {
    fn entry<'a>(
        &'a self,
        consumer: &'a str,
        entry: &'a str,
    ) -> BoxFuture<'a, Result<Option<String>, ServiceError>> {
        let key = (consumer.to_owned(), entry.to_owned());
        let found = self.0.lock().as_ref().map(|entries| entries.get(&key).cloned());
        let code = "ResourceNotFoundException".to_owned();
        Box::pin(async { found.ok_or(ServiceError::Refused { code, message: String::new() }) })
    }

    fn create_table(&self) -> BoxFuture<'_, Result<(), ServiceError>> {
        self.0.lock().get_or_insert_default();
        Box::pin(async { Ok(()) })
    }

    fn delete_some<'a>(&'a self, consumer: &'a str) -> BoxFuture<'a, Result<bool, ServiceError>> {
        if let Some(entries) = self.0.lock().as_mut() {
            entries.retain(|(key, _), _| key != consumer);
        }
        Box::pin(async { Ok(true) })
    }
}

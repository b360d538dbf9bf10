//! Creates a metric and registers it in one step.

use prometheus_client::registry::{Metric, Registry};

/// Lets a struct of metrics name each one once, where it initialises the field.
pub trait RegistryExt {
    /// Registers a clone of `metric`, and returns it. Clones share their value.
    fn add<M: Metric + Clone>(&mut self, name: &str, help: &str, metric: M) -> M;

    /// Registers and returns a new counter or gauge, or a family of them.
    fn create<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        self.add(name, help, M::default())
    }
}

impl RegistryExt for Registry {
    fn add<M: Metric + Clone>(&mut self, name: &str, help: &str, metric: M) -> M {
        self.register(name, help, metric.clone());
        metric
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::metrics::counter::Counter;

    use super::*;

    #[test]
    fn the_page_shows_what_the_returned_metric_counts() {
        let mut registry = Registry::default();
        let calls: Counter = registry.create("calls", "Calls so far");
        calls.inc_by(3);
        let mut page = String::new();
        encode(&mut page, &registry).unwrap();
        assert_eq!(
            page,
            "# HELP calls Calls so far.\n# TYPE calls counter\ncalls_total 3\n# EOF\n"
        );
    }
}

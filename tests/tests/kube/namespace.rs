//! A namespace for one test, with a small database of its own.

use serde_json::{Value, json};
use stator_tests::client::{Client, Key};

use super::installation::example;
use super::kubectl::{is_settled, kubectl, run, try_run, wait_for};
use super::lifecycle::LIMIT;

/// A namespace with a storage cluster of one node, its cache, and the orders. Dropping it deletes all that.
pub(crate) struct Namespace(pub(crate) &'static str);

impl Namespace {
    pub(crate) fn create(name: &'static str, mut spec: Value, secrets: &[Value]) -> Self {
        run(&mut kubectl(&["create", "namespace", name]));
        let namespace = Self(name);
        secrets.iter().for_each(|secret| namespace.apply(&secret.to_string()));
        spec["racks"] = json!([{"name": "a"}]);
        spec["resources"] = json!({"requests": {"cpu": "10m", "memory": "128Mi"}});
        namespace.declare("StorageCluster", &spec);
        namespace.declare("DaxCluster", &json!({}));
        namespace.apply(&example());
        namespace.settled("table/orders");
        namespace
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> String {
        run(kubectl(arguments).args(["--namespace", self.0]))
    }

    pub(crate) fn apply(&self, manifest: &str) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), manifest).unwrap();
        self.run(&["apply", "--filename", file.path().to_str().unwrap()]);
    }

    pub(crate) fn declare(&self, kind: &str, spec: &Value) {
        self.apply(&json!({"apiVersion": "stator.dev/v1alpha1", "kind": kind, "metadata": {"name": "default"}, "spec": spec}).to_string());
        self.settled(&format!("{kind}/default"));
    }

    pub(crate) fn settled(&self, object: &str) {
        wait_for(object, LIMIT * 3, || is_settled(&[object, "--namespace", self.0]).then_some(()));
    }

    pub(crate) fn root(&self, service: &str, port: u16) -> Client {
        Client::new(
            &format!("http://{service}.{}.svc.cluster.local:{port}", self.0),
            Some(key(self.0, "default-root")),
        )
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let mut look = kubectl(&["describe", "stator,pods", "--namespace", self.0]);
            eprintln!("{}", try_run(&mut look).unwrap_or_else(|error| error));
        }
        if let Err(error) =
            try_run(&mut kubectl(&["delete", "namespace", self.0, "--timeout=180s"]))
        {
            eprintln!("cannot delete {}: {error}", self.0);
        }
    }
}

pub(crate) fn key(namespace: &str, secret: &str) -> Key {
    let template = "--output=go-template={{range .data}}{{base64decode .}} {{end}}";
    let text = run(&mut kubectl(&["get", "secret", secret, "--namespace", namespace, template]));
    let (id, secret) = text.split_once(' ').unwrap();
    Key { id: id.to_owned(), secret: secret.to_owned() }
}

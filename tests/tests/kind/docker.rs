//! Docker builds the targets of `docker/Dockerfile`, and starts `docker/compose.yaml` and the example of Testcontainers.
//!
//! Nothing is pulled, so both base images are stand-ins. The `cargo` of the first one hands out the programs of the test build.

use std::path::Path;

use stator_tests::images::{self, Image, Program};

use super::temporary::Temporary;

const DOCKERFILE: &str = include_str!("../../../docker/Dockerfile");
const PROGRAMS: [&str; 4] = ["storage-node", "dax-proxy", "operator", "stator"];
const VERSION: &str = env!("CARGO_PKG_VERSION");

const CARGO: &str = r#"#!/bin/sh -e
test -f Cargo.lock -a ! -e .git
mkdir -p target/release
while [ $# -gt 0 ]; do
  if [ "$1" = --bin ]; then cp "/usr/local/bin/$2" target/release/; fi
  shift
done
"#;

/// Writes an item if its argument is `put`, and prints the number of items.
const CLIENT: &str = r#"
import sys, urllib.request, boto3
url = "http://127.0.0.1:8000"
assert b"<html" in urllib.request.urlopen(f"{url}/console/").read()
client = boto3.client("dynamodb", "eu-west-3", endpoint_url=url, aws_access_key_id="a", aws_secret_access_key="b")
if sys.argv[1] == "put":
    key = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}
    client.create_table(TableName="orders", BillingMode="PAY_PER_REQUEST", **key)
    client.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
    client.put_item(TableName="orders", Item={"id": {"S": "1"}})
print(client.scan(TableName="orders")["Count"])
"#;

/// Returns the name of the image that a stage of the Dockerfile begins with.
fn base_of(stage: &str) -> &'static str {
    let base =
        |line: &'static str| line.strip_prefix("FROM ")?.strip_suffix(stage)?.strip_suffix(" AS ");
    DOCKERFILE.lines().find_map(base).unwrap()
}

fn stand_ins(folder: &Path) -> [Image; 2] {
    let built = Path::new(env!("CARGO_BIN_EXE_images")).parent().unwrap();
    let mut rust =
        images::from_machine(base_of("build"), &["sh", "cp", "mkdir", "rm", "strip"], &[]).unwrap();
    rust.runs_as_root = true;
    std::fs::write(folder.join("cargo"), CARGO).unwrap();
    rust.files.push(Program { source: folder.join("cargo"), target: "/bin/cargo".to_owned() });
    let program =
        |name| Program { source: built.join(name), target: format!("/usr/local/bin/{name}") };
    rust.files.extend(PROGRAMS.map(program));
    // Like distroless/cc, it has the C and GCC libraries and no shell. This small program brings the libraries along.
    let libraries = Program { source: built.join("images"), target: "/opt/libraries".to_owned() };
    let more = images::from_machine("", &["awk"], &[]).unwrap().programs;
    let distroless = Image {
        reference: base_of("base").to_owned(),
        programs: [vec![libraries], more].concat(),
        has_roots: true,
        writable: &["tmp"],
        ..Image::default()
    };
    [rust, distroless]
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_dockerfile_builds_and_the_compose_file_keeps_its_data() {
    let it = Temporary::engine();
    let docker = |arguments: &[&str]| it.run("docker", arguments);
    for image in stand_ins(it.folder.path()) {
        docker(&["load", "--input", it.pack(&image).to_str().unwrap()]);
    }
    let commands: Vec<_> =
        DOCKERFILE.lines().filter_map(|line| line.strip_prefix("#   docker ")).collect();
    assert_eq!(commands.len(), 4);
    for command in commands {
        docker(&command.split_whitespace().collect::<Vec<_>>());
    }

    for program in PROGRAMS {
        let (name, entrypoint) = match program {
            "stator" => ("operator", Some("--entrypoint=/usr/local/bin/stator")),
            _ => (program, None),
        };
        let image = format!("local/stator-{name}:{VERSION}");
        let said =
            docker(&[&["run", "--rm"], entrypoint.as_slice(), &[&image, "--version"]].concat());
        assert!(said.contains(program) && said.contains(VERSION), "{said}");
        assert_eq!(
            docker(&["image", "inspect", "--format={{.Config.User}}", &image]),
            "65532:65532"
        );
    }

    let python = std::env::var("STATOR_PYTHON").unwrap();
    for step in ["put", "scan"] {
        // `--wait` returns when the health check passes, as `condition: service_healthy` does.
        docker(&["compose", "--file=docker/compose.yaml", "up", "--wait"]);
        assert_eq!(it.run(&python, &["-c", CLIENT, step]), "1");
        let health = ["compose", "--file=docker/compose.yaml", "ps", "--format={{.Health}}"];
        assert_eq!(docker(&health), "healthy");
        docker(&["compose", "--file=docker/compose.yaml", "down"]);
    }

    // The example runs with the image of the packages. Testcontainers would pull the image of its reaper.
    let built = Path::new(env!("CARGO_BIN_EXE_images")).with_file_name("storage-node");
    docker(&["load", "--input", it.pack(&images::dev(built, VERSION)).to_str().unwrap()]);
    let example = ["TESTCONTAINERS_RYUK_DISABLED=true", &python, "examples/with_testcontainers.py"];
    assert_eq!(it.run("env", &example), "['orders']");
}

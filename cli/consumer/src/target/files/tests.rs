use std::io::Read as _;
use std::path::Path;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use stator_kit::tls::MutualTls;

use super::super::testing::{Receiver, certificates, deliver, folder, open, record};
use super::*;

const KEY: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "identity\n"),
    ("AWS_SECRET_ACCESS_KEY", "secret\n"),
    ("AWS_SESSION_TOKEN", "sesame\n"),
];

/// The names of all files below `folder`, in order.
fn names(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            found.extend(names(&entry.path()).iter().map(|below| format!("{name}/{below}")));
        } else {
            found.push(name);
        }
    }
    found.sort();
    found
}

fn rows(file: &Path) -> Vec<Value> {
    let mut text = String::new();
    GzDecoder::new(std::fs::File::open(file).unwrap()).read_to_string(&mut text).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn in_folder(folder: &Path) -> Value {
    json!({"Files": {"Url": format!("file://{}", folder.display())}})
}

#[tokio::test]
async fn records_go_to_the_folder_of_their_hour() {
    let store = folder(&[]);
    let target = open(in_folder(store.path())).await.unwrap();
    deliver(&target, &[8, 9, 10].map(|number| record(number, "a\nb"))).await.unwrap();
    let names = names(store.path());
    assert_eq!(names.len(), 2);
    assert!(names[0].starts_with("table=orders/date=2026-01-02/hour=03/0000"), "{names:?}");
    assert!(names[1].starts_with("table=orders/date=2026-01-02/hour=04/0000"), "{names:?}");
    assert_eq!(rows(&store.path().join(&names[0])).len(), 2);
    let expected = json!({
        "event_id": "event-10", "event_name": "MODIFY", "event_time": "2026-01-02T04:00:00Z",
        "sequence_number": format!("{:040}", 10), "expired": false, "keys": {"pk": {"S": "a\nb"}},
        "new_image": {"pk": {"S": "a\nb"}, "n": {"N": "0.12345678901234567890123456789012345678"}},
        "old_image": null,
    });
    assert_eq!(rows(&store.path().join(&names[1])), [expected]);
}

#[test]
fn the_expiry_that_another_region_has_made_is_marked() {
    let is_marked = |event: &str, seconds_left: i64, attribute| {
        let record = record(1, "a");
        let until = (record.created.as_second() + seconds_left).to_string();
        let images = json!({"OldImage": {"until": {"N": until}}});
        let json = json!({"eventID": "1", "eventName": event, "dynamodb": images});
        let record = Record { json: serde_json::value::to_raw_value(&json).unwrap(), ..record };
        let row: Value = serde_json::from_slice(&lines(&[&record], attribute).unwrap()).unwrap();
        row["expired"] == true
    };
    assert!(is_marked("REMOVE", -1, Some("until")));
    assert!(!is_marked("REMOVE", 60, Some("until")));
    assert!(!is_marked("MODIFY", -1, Some("until")));
    assert!(!is_marked("REMOVE", -1, None));
}

#[tokio::test]
async fn a_retry_replaces_its_file_and_other_records_never_do() {
    let store = folder(&[]);
    let target = open(in_folder(store.path())).await.unwrap();
    for (numbers, files) in [([1, 2, 4], 1), ([1, 2, 4], 1), ([1, 3, 4], 2)] {
        deliver(&target, &numbers.map(|number| record(number, "a"))).await.unwrap();
        assert_eq!(names(store.path()).len(), files);
    }
    let records = &[1, 2, 4].map(|number| record(number, "b"));
    let batch = crate::target::Batch { epoch: 0, shard_id: "other", records, event: Bytes::new() };
    target.deliver(batch).await.unwrap();
    assert_eq!(names(store.path()).len(), 3);
}

#[tokio::test]
async fn failures_have_a_prefix_of_their_own() {
    let store = folder(&[]);
    let target = open(in_folder(store.path())).await.unwrap();
    for message in ["[1]", "[1]", "[2]"] {
        target.deliver_failure("../shard", message.into()).await.unwrap();
    }
    let names = names(store.path());
    assert_eq!(names.len(), 2);
    assert!(names.iter().all(|name| name.starts_with("failures/table=orders/")), "{names:?}");
}

#[tokio::test]
async fn a_refusal_of_the_store_does_not_count_and_shows_no_token() {
    let (receiver, key) = (Receiver::start(&[403]).await, folder(&KEY));
    let config = json!({"Files": {
        "Url": "s3://lake/raw/", "Endpoint": receiver.url, "Region": "moon-1", "CredentialsDir": key.path(),
    }});
    let (target, records) = (open(config).await.unwrap(), [record(1, "a")]);
    let message = "cannot write to the store: 403 Forbidden (AccessDenied)".to_owned();
    assert_eq!(deliver(&target, &records).await, Err(Failure::Unavailable(message)));
    deliver(&target, &records).await.unwrap();
    let path = receiver.requests.lock()[1].0.path().replace("%3D", "=");
    assert!(path.starts_with("/lake/raw/table=orders/date="), "{path}");
    let authorization = receiver.header("authorization");
    assert!(authorization.contains("=identity/") && authorization.contains("/moon-1/s3/"));
}

#[tokio::test]
async fn s3_takes_the_web_identity_of_the_folder() {
    let (server, token) = (certificates(), folder(&[("token", "for-amazon")]));
    let receiver = Receiver::start_with_tls(server.path(), MutualTls::Off).await;
    let ca = std::fs::read_to_string(server.path().join("ca.crt")).unwrap();
    let tls = folder(&[("ca.crt", &ca)]);
    let identity = folder(&[
        ("AWS_ROLE_ARN", "lake-writer"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().join("token").to_str().unwrap()),
        ("AWS_ENDPOINT_URL_STS", &format!("{}/sts", receiver.url)),
    ]);
    let config = json!({"Files": {
        "Url": "s3://lake", "Endpoint": receiver.url, "CredentialsDir": identity.path(), "TlsDir": tls.path(),
    }});
    deliver(&open(config).await.unwrap(), &[record(1, "a")]).await.unwrap();
    let query = receiver.requests.lock()[0].0.query().unwrap().to_owned();
    assert!(query.contains("RoleArn=lake-writer") && query.contains("Token=for-amazon"), "{query}");
    assert!(receiver.header("authorization").contains("=session/"));
}

#[tokio::test]
async fn google_and_azure_get_the_credentials_of_the_folder() {
    let receiver = Receiver::start(&[]).await;
    let secret = folder(&[
        ("GOOGLE_BEARER_TOKEN", "token"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "c2VjcmV0"),
    ]);
    for (url, expected) in [("gs://lake", "Bearer token"), ("az://lake", "SharedKey account:")] {
        let config = json!({"Url": url, "Endpoint": receiver.url, "CredentialsDir": secret.path()});
        deliver(&open(json!({"Files": config})).await.unwrap(), &[record(1, "a")]).await.unwrap();
        assert!(receiver.header("authorization").starts_with(expected));
    }
}

#[tokio::test]
async fn wrong_settings_are_refused_without_their_secrets() {
    let key = folder(&KEY);
    let (path, here) = (key.path(), format!("file://{}", key.path().display()));
    for (config, expected) in [
        (json!({"Url": "s3://user:sesame@lake"}), "bucket name"),
        (json!({"Url": "az://lake?sig=sesame"}), "no query"),
        (json!({"Url": "s3://lake/a/../b"}), "invalid part"),
        (json!({"Url": "file://relative"}), "three slashes"),
        (json!({"Url": format!("{here}/missing")}), "no folder"),
        (json!({"Url": here, "Region": "a"}), "no settings"),
        (json!({"Url": "s3://lake", "CredentialsDir": path, "Endpoint": "a b"}), "must be a URL"),
        (json!({"Url": "s3://lake", "CredentialsDir": path, "Region": "a/b"}), "only letters"),
        (json!({"Url": "s3://lake", "CredentialsDir": path, "TlsDir": path}), "no ca.crt"),
    ] {
        let error = format!("{:#}", open(json!({"Files": config})).await.err().unwrap());
        assert!(error.contains(expected) && !error.contains("sesame"), "{error}");
    }
}

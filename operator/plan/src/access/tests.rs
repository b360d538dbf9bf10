use serde_json::from_value;

use super::{
    keys::{Consumer, Published, plan},
    *,
};

#[test]
fn long_service_accounts_get_distinct_roles() {
    let [one, other] = ["a", "b"].map(|end| Entity::of_service_account(&("x".repeat(60) + end)));
    assert_ne!(one, other);
    assert_eq!(one.name.len(), NAME_BYTES_MAX);
}

/// The id of each key is the day of its creation. The status names key 10, and keys rotate after 30 days.
fn keys(in_secret: Option<i64>, live: &[i64], pods: &[i64], today: i64) -> (String, bool) {
    let time = |day: i64| Timestamp::from_second(day * 86_400).unwrap();
    let object = from_value(
        json!({"metadata": {}, "spec": {"rotateAfterDays": 30}, "status": {"accessKeyID": "10"}}),
    )
    .unwrap();
    let live: Vec<_> = live
        .iter()
        .map(|day| LiveKey { id: day.to_string(), created: time(*day), is_active: true })
        .collect();
    let pods: Vec<_> =
        pods.iter().map(|day| Consumer { pod: "web".to_owned(), created: time(*day) }).collect();
    let published = in_secret.map(|day| Published { id: day.to_string(), revision: 0 });
    let plan = plan(&object, published.as_ref(), &live, &pods, time(today));
    (plan.delete.join(","), plan.issue)
}

#[test]
fn no_key_goes_while_it_may_be_in_use() {
    for (case, found, delete, issue) in [
        ("young", keys(Some(10), &[10], &[], 39), "", false),
        ("old", keys(Some(10), &[10], &[], 40), "", true),
        ("in the overlap", keys(Some(10), &[1, 10], &[], 10), "", false),
        ("after the overlap", keys(Some(10), &[1, 10], &[11], 11), "1", false),
        ("an old pod", keys(Some(10), &[1, 10], &[5], 99), "", false),
        ("a crash before the Secret", keys(Some(10), &[10, 40], &[5], 40), "40", true),
        ("a deleted Secret", keys(None, &[10], &[], 20), "", true),
        ("both", keys(None, &[10, 20], &[], 20), "20", true),
        ("a restore without secrets", keys(Some(10), &[], &[], 20), "", true),
    ] {
        assert_eq!(found, (delete.to_owned(), issue), "{case}");
    }
}

use super::*;
use crate::ErrorCode::{
    InvalidNextTokenException, LimitExceededException, ObjectNotFoundException,
    ResourceNotFoundException, SerializationException, TooManyTagsException, ValidationException,
};

fn registered() -> (World, Value) {
    let mut world = World::new(10);
    let answer = world.must("RegisterScalableTarget", json!({"MinCapacity": 2, "MaxCapacity": 20}));
    (world, answer["ScalableTargetARN"].clone())
}

#[test]
fn invalid_calls_change_nothing() {
    let (mut world, arn) = registered();
    world.must("PutScalingPolicy", policy(Kind::Write, json!({"TargetValue": 70})));
    let before = world.targets.clone();
    let mut check = |operation: &str, code, requests: Value| {
        for members in requests.as_array().unwrap() {
            let refused = world.call(operation, &about(Kind::Write, members.clone())).unwrap_err();
            assert_eq!(refused.code, code, "{operation} {members}");
        }
    };
    let registrations = json!([
        {"ServiceNamespace": "ecs"},
        {"ResourceId": "table/orders/index/by-shop"},
        {"ResourceId": "table/missing", "MinCapacity": 1, "MaxCapacity": 1},
        {"ResourceId": "table/on-demand", "MinCapacity": 1, "MaxCapacity": 1},
        {"ResourceId": "table/other", "MinCapacity": 1},
        {"MinCapacity": 21},
        {"MinCapacity": 0},
        {"MinCapacity": 40_001, "MaxCapacity": 50_000},
        {"MinCapacity": 3, "Tags": {"a": "b"}},
    ]);
    check("RegisterScalableTarget", ValidationException, registrations);
    check("RegisterScalableTarget", SerializationException, json!([{"MinCapacity": "1"}]));
    let changed = |member: &str, value: &str| {
        let mut members = policy(Kind::Write, json!({"TargetValue": 70}));
        members[member] = json!(value);
        members
    };
    let policies = json!([
        policy(Kind::Write, json!({"TargetValue": 91})),
        policy(Kind::Write, json!({"TargetValue": 70, "ScaleInCooldown": -1})),
        changed("PolicyName", "second"),
        changed("PolicyType", "StepScaling"),
        changed("ScalableDimension", "dynamodb:table:ReadCapacityUnits"),
    ]);
    check("PutScalingPolicy", ValidationException, policies);
    check(
        "PutScalingPolicy",
        ObjectNotFoundException,
        json!([changed("ResourceId", "table/other")]),
    );
    let (up, rate) = (json!({"MinCapacity": 5}), "rate(1 day)");
    let actions = json!([
        {"ScheduledActionName": "a", "ScalableTargetAction": up},
        {"ScheduledActionName": "a", "Schedule": rate},
        {"ScheduledActionName": "a:b", "Schedule": rate, "ScalableTargetAction": up},
        {"ScheduledActionName": "a", "Schedule": rate, "ScalableTargetAction": up, "StartTime": 2, "EndTime": 1},
        {"ScheduledActionName": "a", "Schedule": rate, "ScalableTargetAction": up, "EndTime": 1e300},
        {"ScheduledActionName": "a", "Schedule": rate, "ScalableTargetAction": {"MinCapacity": 5, "MaxCapacity": 4}},
    ]);
    check("PutScheduledAction", ValidationException, actions);
    check("DeleteScalingPolicy", ObjectNotFoundException, json!([{"PolicyName": "other"}]));
    check("DeleteScheduledAction", ObjectNotFoundException, json!([{"ScheduledActionName": "a"}]));
    check(
        "DeregisterScalableTarget",
        ObjectNotFoundException,
        json!([{"ResourceId": "table/other"}]),
    );
    check("DescribeScalableTargets", InvalidNextTokenException, json!([{"NextToken": "61-0"}]));
    check("DescribeScalableTargets", ValidationException, json!([{"MaxResults": 0}]));
    let many: BTreeMap<_, _> = (0..51).map(|number| (number.to_string(), "")).collect();
    check("TagResource", TooManyTagsException, json!([{"ResourceARN": arn, "Tags": many}]));
    check(
        "UntagResource",
        ValidationException,
        json!([{"ResourceARN": arn, "TagKeys": ["aws:a"]}]),
    );
    let elsewhere = arn.as_str().unwrap().replace("us-east-1", "eu-west-1");
    check("ListTagsForResource", ResourceNotFoundException, json!([{"ResourceARN": elsewhere}]));
    assert_eq!(world.targets, before);
}

#[test]
fn refusals_have_the_words_of_the_service() {
    let (mut world, arn) = registered();
    let mut message = |operation: &str, members: Value| {
        world.call(operation, &about(Kind::Read, members)).unwrap_err().message
    };
    for (members, words) in [
        (json!({}), "Minimum capacity must be specified"),
        (json!({"MinCapacity": 1}), "Maximum capacity must be specified"),
        (json!({"MinCapacity": 0, "MaxCapacity": 1}), "Minimum capacity cannot be less than 1"),
    ] {
        assert_eq!(message("RegisterScalableTarget", members), words);
    }
    let (reads, names) = (
        "dynamodb:table:ReadCapacityUnits",
        "service namespace: dynamodb, resource ID: table/orders",
    );
    let mut of_writes = policy(Kind::Write, json!({"TargetValue": 70}));
    of_writes["ScalableDimension"] = json!(reads);
    assert_eq!(
        message("PutScalingPolicy", of_writes),
        format!(
            "Scalable dimension {reads} only supports the following predefined metric types: DynamoDBReadCapacityUtilization"
        )
    );
    let custom =
        policy(Kind::Read, json!({"TargetValue": 70, "CustomizedMetricSpecification": {}}));
    assert_eq!(
        message("PutScalingPolicy", custom),
        format!("Scalable dimension {reads} does not support CustomizedMetricSpecification.")
    );
    assert_eq!(
        message("PutScalingPolicy", policy(Kind::Read, json!({"TargetValue": 70}))),
        format!("No scalable target registered for {names}, scalable dimension: {reads}")
    );
    assert_eq!(
        message("DeregisterScalableTarget", json!({})),
        format!("No scalable target found for {names}, scalable dimension: {reads}")
    );
    let action = json!({"ScheduledActionName": "a", "Schedule": "cron(not a cron)", "ScalableTargetAction": {"MinCapacity": 5}});
    assert_eq!(
        message("PutScheduledAction", about(Kind::Write, action)),
        "Invalid schedule expression. Details: Invalid CRON expression: error at position 0, details: \
         Illegal characters for this position: 'NOT'"
    );
    world.must("DeregisterScalableTarget", json!({}));
    let refused = world.call("ListTagsForResource", &json!({"ResourceARN": arn})).unwrap_err();
    assert_eq!(refused.message, "Scalable Target not found");
}

#[test]
fn a_policy_names_four_alarms_or_two_without_scale_in() {
    let (mut world, _) = registered();
    for (is_disabled, count) in [(false, 4), (true, 2)] {
        let tracking = json!({"TargetValue": 70, "DisableScaleIn": is_disabled});
        let alarms = world.must("PutScalingPolicy", policy(Kind::Write, tracking))["Alarms"].take();
        assert_eq!(alarms.as_array().unwrap().len(), count);
        let name = alarms[0]["AlarmName"].as_str().unwrap();
        assert!(name.starts_with("TargetTracking-table/orders-AlarmHigh-"), "{name}");
        let listed = world.must("DescribeScalingPolicies", json!({}));
        assert_eq!(listed["ScalingPolicies"][0]["Alarms"], alarms);
    }
}

#[test]
fn activities_outlast_their_target_up_to_a_limit() {
    let mut world = World::new(10);
    let register = |world: &mut World, min: u64| {
        world.must("RegisterScalableTarget", json!({"MinCapacity": min, "MaxCapacity": 99}));
        world.run(1, 0.0, 0.0);
    };
    let causes = ["minimum capacity was set to 30", "minimum capacity was set to 20"];
    register(&mut world, 20);
    world.must("DeregisterScalableTarget", json!({}));
    assert_eq!(world.activities("Cause"), causes[1..]);
    assert_eq!(world.must("DescribeScalableTargets", json!({}))["ScalableTargets"], json!([]));
    let mut other = Target::clone(world.former.values().next().unwrap());
    register(&mut world, 30);
    assert_eq!(world.activities("Cause"), causes);
    assert!(world.former.is_empty());

    other.dimension.resource.table = "other".to_owned();
    for id in 0..1_000_u64 {
        other.progress.activities[0].millis = 1_000 - id;
        world.former.insert(TargetId(id.into()), Arc::new(other.clone()));
    }
    world.must("DeregisterScalableTarget", json!({}));
    assert_eq!(world.activities("Cause"), causes);
    assert_eq!((world.former.len(), world.former.contains_key(&TargetId(999))), (1_000, false));
}

#[test]
fn pages_have_every_action_once_up_to_the_limit() {
    let (mut world, _) = registered();
    let action = |name: &str| json!({"ScheduledActionName": name, "Schedule": "rate(1 day)", "ScalableTargetAction": {"MinCapacity": 5}});
    let names: Vec<String> = (0..50).map(|number| format!("a{number:02}")).collect();
    for name in &names {
        world.must("PutScheduledAction", action(name));
    }
    let refused = world.call("PutScheduledAction", &about(Kind::Write, action("more")));
    assert_eq!(refused.unwrap_err().code, LimitExceededException);
    let (mut listed, mut token) = (Vec::new(), Value::Null);
    for _ in 0..5 {
        let page =
            world.must("DescribeScheduledActions", json!({"MaxResults": 10, "NextToken": token}));
        let actions = page["ScheduledActions"].as_array().unwrap();
        listed.extend(actions.iter().map(|action| action["ScheduledActionName"].clone()));
        token = page["NextToken"].clone();
    }
    assert_eq!((json!(listed), token), (json!(names), Value::Null));
}

#[test]
fn the_number_of_targets_is_limited() {
    let (mut world, _) = registered();
    let target = Arc::clone(world.targets.values().next().unwrap());
    world.targets.extend((1..5_000).map(|id| (TargetId(id), Arc::clone(&target))));
    let another = about(Kind::Read, json!({"MinCapacity": 1, "MaxCapacity": 1}));
    let refused = world.call("RegisterScalableTarget", &another).unwrap_err();
    assert_eq!(refused.code, LimitExceededException);
    world.must("RegisterScalableTarget", json!({"MinCapacity": 1}));
}

#[test]
fn a_restore_adds_targets_only_to_missing_tables() {
    let (mut world, _) = registered();
    let of_existing = world.targets.pop_first().unwrap().1.settings();
    let mut of_missing = of_existing.clone();
    of_missing.dimension.resource.table = "missing".to_owned();
    world.execute(&Command::restore(vec![of_existing, of_missing.clone()])).unwrap();
    assert_eq!(world.targets, [(of_missing.id(), Arc::new(of_missing))].into());
}

#[test]
fn an_update_of_a_replica_applies_wholly_or_not_at_all() {
    let mut world = World::new(10);
    let mut update = |region: &str, reads: Value| {
        let body = json!({
            "ProvisionedWriteCapacityAutoScalingUpdate": {"MinimumUnits": 1, "MaximumUnits": 9},
            "ReplicaUpdates": [{"RegionName": region, "ReplicaProvisionedReadCapacityAutoScalingUpdate": reads}],
        });
        let update = ReplicaUpdate::parse(body.to_string().as_bytes()).unwrap();
        let outcome = update.changed("orders", &[ACCOUNT.region]).and_then(|_| {
            world.execute(&update.command("orders", ACCOUNT.region).unwrap().unwrap())
        });
        (outcome.is_ok(), world.targets.len())
    };
    let reads = json!({"MinimumUnits": 1, "MaximumUnits": 9});
    assert_eq!(update("eu-west-1", reads.clone()), (false, 0));
    assert_eq!(update("us-east-1", json!({"MinimumUnits": 1})), (false, 0));
    assert_eq!(update("us-east-1", reads), (true, 2));
    assert_eq!(update("us-east-1", json!({"AutoScalingDisabled": true})), (true, 1));
}

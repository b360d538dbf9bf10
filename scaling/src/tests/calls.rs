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

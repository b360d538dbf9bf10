import assert from "node:assert/strict";
import { test } from "node:test";

import { tableManifest } from "../assets/js/core/manifest.js";
import { addScaling } from "../assets/js/core/scaling.js";
import { checkTable, emptyIndex, emptyTable } from "../assets/js/core/table.js";
import { changeCalls, createCalls } from "../assets/js/core/table-calls.js";

const key = { name: "id", type: "S" };

/** The table's reads have a policy. The index's writes have only bounds. */
function scaled() {
  const indexes = [{ ...emptyIndex(), name: "index", partitionKey: key }];
  const table = { ...emptyTable(), name: "orders", partitionKey: key, billingMode: "PROVISIONED", indexes };
  const reads = { ResourceId: "table/orders", ScalableDimension: "dynamodb:table:ReadCapacityUnits" };
  const writes = { ResourceId: "table/orders/index/index", ScalableDimension: "dynamodb:index:WriteCapacityUnits" };
  addScaling(
    table,
    [reads, writes].map((id) => ({ ...id, MinCapacity: 2, MaxCapacity: 8 })),
    [{ ...reads, PolicyName: "theirs", TargetTrackingScalingPolicyConfiguration: { TargetValue: 15 } }],
  );
  return table;
}

const operations = (calls) => calls.map(({ operation }) => operation);

test("only what has changed is sent, and a target ends before its capacity does", () => {
  const check = (change, expected) => {
    const after = scaled();
    change(after);
    checkTable(after);
    assert.deepEqual(operations(changeCalls(scaled(), after)), expected);
  };
  const deregister = "DeregisterScalableTarget";
  check(() => {}, []);
  check((table) => (table.capacity.scaling.read.max = 9), ["RegisterScalableTarget"]);
  check((table) => (table.capacity.scaling.read.percent = 50), ["PutScalingPolicy"]);
  check((table) => (table.capacity.scaling.read.percent = null), ["DeleteScalingPolicy"]);
  check((table) => (table.indexes = []), [deregister, "UpdateTable"]);
  check((table) => (table.billingMode = "PAY_PER_REQUEST"), [deregister, deregister, "UpdateTable"]);
});

test("a new table gets its targets last, and an on-demand table none", () => {
  const register = "RegisterScalableTarget";
  assert.deepEqual(operations(createCalls(scaled())), ["CreateTable", register, "PutScalingPolicy", register]);
  const onDemand = { ...scaled(), billingMode: "PAY_PER_REQUEST" };
  assert.deepEqual(operations(createCalls(onDemand)), ["CreateTable"]);
  assert.deepEqual(changeCalls(onDemand, onDemand), []);
});

test("a manifest names what the operator cannot do", () => {
  const table = scaled();
  assert.match(tableManifest(table), /^# Not included: auto scaling/);
  assert.doesNotMatch(tableManifest(table), /autoScaling/);
  table.capacity.scaling.read.percent = table.indexes[0].capacity.scaling.write.percent = 50;
  assert.match(tableManifest(table), /^# The operator does not take over/);
  table.capacity.scaling.read.policy.name = "stator-operator";
  assert.match(tableManifest(table), /^apiVersion[^]*- indexName: index\n +writes:\n +minimum: 2\n/);
});

test("a wrong number is named", () => {
  for (const [member, values] of Object.entries({ min: [null, 0, 1.5], max: [null, 1, NaN], percent: [19, 91, NaN] })) {
    for (const value of values) {
      const table = scaled();
      table.indexes[0].capacity.scaling.write[member] = value;
      assert.throws(() => checkTable(table), { member }, `${member} ${value}`);
    }
  }
});

// The part of `cargo xtask bench sdks` for JavaScript. `tests/src/bin/bench/sdks.rs` describes its orders.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Dax } from "@amazon-dax-sdk/client-dax";
import { DynamoDB } from "@aws-sdk/client-dynamodb";

const TableName = "bench";
const KEYS = 100;
const FILLING = "x".repeat(956);

const region = "us-east-1";
const [database, cache] = process.argv.slice(2);
const clients = {
  database: new DynamoDB({ endpoint: `http://${database}`, region }),
  cache: new DynamoDB({ endpoint: `http://${cache}`, region }),
  dax: new Dax({ endpoints: [`dax://${cache}`], region }),
};

const key = (prefix, number) => ({ pk: { S: `${prefix}-${number % KEYS}` }, sk: { S: "0" } });
const operations = {
  get: async (client, number) => {
    const answer = await client.getItem({ TableName, Key: key("read", number) });
    assert(answer.Item, "an item is missing");
  },
  put: (client, number) => {
    const Item = { ...key("written", number), value: { S: `${number}${FILLING}` } };
    return client.putItem({ TableName, Item });
  },
};

let number = 0;
for await (const order of createInterface({ input: process.stdin })) {
  const [client, operation, seconds] = order.split(" ");
  const end = performance.now() + 1000 * Number(seconds);
  const latencies = [];
  for (let start = performance.now(); start < end; start = performance.now()) {
    await operations[operation](clients[client], number++);
    latencies.push(Math.round(1000 * (performance.now() - start)));
  }
  console.log(`latencies ${latencies.join(" ")}`);
}
process.exit(0);

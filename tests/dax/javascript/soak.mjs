// The DAX client for JavaScript as `soak.py` orders it about; see `remote.py`.
import { createInterface } from "node:readline";
import { Dax } from "@amazon-dax-sdk/client-dax";

const TableName = process.env.STATOR_TABLE;
const endpoints = process.env.STATOR_DAX.split(",");
const dax = new Dax({ endpoints, region: process.env.AWS_REGION, requestTimeout: 3000 });

const key = (pk) => ({ pk: { S: pk } });
const value = (item) => item?.v.N ?? "none";
const calls = {
  get: async (pk) => value((await dax.getItem({ TableName, Key: key(pk) })).Item),
  batch: async (pk) => {
    const answer = await dax.batchGetItem({ RequestItems: { [TableName]: { Keys: [key(pk)] } } });
    if (Object.keys(answer.UnprocessedKeys ?? {}).length) throw Object.assign(new Error(), { name: "Unprocessed" });
    return value(answer.Responses[TableName]?.[0]);
  },
  put: async (pk, v) => {
    await dax.putItem({ TableName, Item: { ...key(pk), v: { N: v } } });
    return "done";
  },
  update: async (pk, v) => {
    await dax.updateItem({
      TableName,
      Key: key(pk),
      UpdateExpression: "SET v = :v",
      ConditionExpression: "attribute_not_exists(pk) OR v < :v",
      ExpressionAttributeValues: { ":v": { N: v } },
    });
    return "done";
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [number, call, ...words] = line.split(" ");
  calls[call](...words).then(
    (answer) => console.log(`${number} ${answer}`),
    (error) => {
      console.error(error);
      console.log(`${number} error ${error.name}`);
    },
  );
}
process.exit(0);

// Dynamoose, which creates and updates its table itself: node dynamoose.mjs ENDPOINT
import assert from "node:assert/strict";
import dynamoose from "dynamoose";

const client = new dynamoose.aws.ddb.DynamoDB({
  endpoint: process.argv[2],
  region: "local",
  credentials: { accessKeyId: "any", secretAccessKey: "any" },
});
dynamoose.aws.ddb.set(client);

const Order = dynamoose.model("Order", {
  customer: { type: String, hashKey: true },
  number: { type: Number, rangeKey: true },
  state: { type: String, default: "new", index: { name: "by-state", type: "global", rangeKey: "number" } },
  total: Number,
  lines: { type: Array, schema: [String] },
});
const table = new dynamoose.Table("dynamoose", [Order], {
  initialize: false,
  update: true,
  throughput: "ON_DEMAND",
  expires: 3_600_000,
  tags: { team: "shop" },
});
await table.initialize();
const { TimeToLiveDescription } = await client.describeTimeToLive({ TableName: "dynamoose" });
assert.equal(TimeToLiveDescription.TimeToLiveStatus, "ENABLED");

const key = { customer: "ann", number: 7 };
await Order.create({ ...key, total: 10, lines: ["pen"] });
await assert.rejects(Order.create(key), { name: "ConditionalCheckFailedException" });
await Order.batchPut([1, 2, 3].map((number) => ({ customer: "ann", number, total: number })));
const condition = new dynamoose.Condition().where("total").ge(10);
const paid = await Order.update(key, { $SET: { state: "paid" }, $ADD: { total: -3, lines: ["ink"] } }, { condition });
assert.deepEqual([paid.total, paid.lines], [7, ["pen", "ink"]]);

// The index is read straight after the writes.
const numbers = (orders) => orders.map((order) => order.number);
assert.deepEqual(numbers(await Order.query("state").eq("paid").using("by-state").exec()), [7]);
const open = Order.query("state").eq("new").where("number").gt(1).using("by-state").sort("descending");
assert.deepEqual(numbers(await open.limit(1).all().exec()), [3, 2]);

await dynamoose.transaction([
  Order.transaction.delete({ customer: "ann", number: 1 }),
  Order.transaction.update(key, { $ADD: { total: 1 } }),
]);
assert.equal((await Order.get(key, { consistent: true })).total, 8);
assert.deepEqual(numbers(await Order.scan("total").lt(5).consistent().exec()), [2, 3]);
await client.deleteTable({ TableName: "dynamoose" });
console.log("ok");

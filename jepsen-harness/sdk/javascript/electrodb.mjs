// ElectroDB with two entities in one table: node electrodb.mjs ENDPOINT
import assert from "node:assert/strict";
import { CreateTableCommand, DeleteTableCommand, DynamoDBClient } from "@aws-sdk/client-dynamodb";
import { Entity, Service } from "electrodb";

const client = new DynamoDBClient({
  endpoint: process.argv[2],
  region: "local",
  credentials: { accessKeyId: "any", secretAccessKey: "any" },
});
const table = "electrodb";
const keys = (partition, sort) => [
  { AttributeName: partition, KeyType: "HASH" },
  { AttributeName: sort, KeyType: "RANGE" },
];
await client.send(
  new CreateTableCommand({
    TableName: table,
    BillingMode: "PAY_PER_REQUEST",
    AttributeDefinitions: ["pk", "sk", "gpk", "gsk"].map((name) => ({ AttributeName: name, AttributeType: "S" })),
    KeySchema: keys("pk", "sk"),
    GlobalSecondaryIndexes: [{ IndexName: "gsi", KeySchema: keys("gpk", "gsk"), Projection: { ProjectionType: "ALL" } }],
  }),
);

const entity = (name, attributes) =>
  new Entity(
    {
      model: { entity: name, service: "shop", version: "1" },
      attributes: { id: { type: "string" }, hall: { type: "string" }, ...attributes },
      indexes: {
        byId: { pk: { field: "pk", composite: ["id"] }, sk: { field: "sk", composite: [] } },
        byHall: {
          index: "gsi",
          collection: "halls",
          pk: { field: "gpk", composite: ["hall"] },
          sk: { field: "gsk", composite: ["id"] },
        },
      },
    },
    { client, table },
  );
const product = entity("product", {
  title: { type: "string" },
  stock: { type: "number" },
  notes: { type: "list", items: { type: "string" } },
  hues: { type: "set", items: "string" },
});
const clerk = entity("clerk", {});
const shop = new Service({ product, clerk }, { client, table });

const pen = { id: "pen", hall: "north", title: "né", stock: 9, notes: ["a"], hues: ["red"] };
await product.create(pen).go();
await assert.rejects(product.create(pen).go(), /conditional request failed/);
const changed = await product
  .patch({ id: "pen" })
  .subtract({ stock: 2 })
  .append({ notes: ["b"] })
  .add({ hues: ["blue"] })
  .where(({ title }, { size, escape }) => `${size(title)} = ${escape(2)}`)
  .go({ response: "all_new" });
assert.deepEqual(changed.data, { ...pen, stock: 7, notes: ["a", "b"], hues: ["blue", "red"] });
const upserted = await product.upsert({ id: "ink", hall: "north" }).subtract({ stock: 1 }).go({ response: "all_new" });
assert.equal(upserted.data.stock, -1);

// The index is read straight after the writes.
await clerk.put([1, 2, 3].map((number) => ({ id: `clerk${number}`, hall: "north" }))).go();
const hall = await shop.collections.halls({ hall: "north" }).go({ pages: "all", limit: 2 });
assert.deepEqual([hall.data.product.length, hall.data.clerk.length], [2, 3]);

const sell = (wanted) =>
  shop.transaction
    .write(({ product, clerk }) => [
      product.patch({ id: "pen" }).subtract({ stock: wanted }).where(({ stock }, { gte }) => gte(stock, wanted)).commit(),
      clerk.check({ id: "clerk1" }).where(({ id }, { exists }) => exists(id)).commit(),
    ])
    .go();
assert.equal((await sell(5)).canceled, false);
assert.deepEqual((await sell(5)).data.map((part) => part.code), ["ConditionalCheckFailed", "None"]);
const read = await shop.transaction.get(({ product }) => [product.get({ id: "pen" }).commit()]).go();
assert.equal(read.data[0].item.stock, 2);

await product.remove({ id: "pen" }).go();
assert.deepEqual((await product.query.byHall({ hall: "north" }).go()).data.map((it) => it.id), ["ink"]);
await client.send(new DeleteTableCommand({ TableName: table }));
console.log("ok");

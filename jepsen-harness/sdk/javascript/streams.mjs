// The AWS SDK for JavaScript reads a stream across a split: node streams.mjs ENDPOINT
// The cluster must split partitions at 4 KiB.
import assert from "node:assert/strict";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { DynamoDBStreams, ResourceNotFoundException } from "@aws-sdk/client-dynamodb-streams";

const options = {
  endpoint: process.argv[2],
  region: "local",
  credentials: { accessKeyId: "any", secretAccessKey: "any" },
};
const [db, streams] = [new DynamoDB(options), new DynamoDBStreams(options)];
const TableName = "javascript-stream";

await assert.rejects(streams.listStreams({ TableName }), ResourceNotFoundException);
await db.createTable({
  TableName,
  BillingMode: "PAY_PER_REQUEST",
  AttributeDefinitions: [{ AttributeName: "id", AttributeType: "N" }],
  KeySchema: [{ AttributeName: "id", KeyType: "HASH" }],
  StreamSpecification: { StreamEnabled: true, StreamViewType: "NEW_IMAGE" },
});
const [{ StreamArn }] = (await streams.listStreams({ TableName })).Streams;
const shards = async () => (await streams.describeStream({ StreamArn })).StreamDescription.Shards;

const versions = Array(12).fill(0);
async function writeAll() {
  for (const id of versions.keys()) {
    const [version, text] = [{ N: `${++versions[id]}` }, { S: "x".repeat(500) }];
    await db.putItem({ TableName, Item: { id: { N: `${id}` }, version, text } });
  }
}
while ((await shards()).length < 3) await writeAll();
await writeAll();

const seen = versions.map(() => 0);
for (const { ShardId } of await shards()) {
  const start = { StreamArn, ShardId, ShardIteratorType: "TRIM_HORIZON" };
  let { ShardIterator } = await streams.getShardIterator(start);
  while (ShardIterator) {
    const { Records, NextShardIterator } = await streams.getRecords({ ShardIterator, Limit: 25 });
    for (const { dynamodb } of Records) {
      assert.ok(dynamodb.ApproximateCreationDateTime instanceof Date);
      assert.equal(Number(dynamodb.NewImage.version.N), ++seen[dynamodb.Keys.id.N]);
    }
    ShardIterator = Records.length > 0 && NextShardIterator;
  }
}
assert.deepEqual(seen, versions);
console.log("ok");

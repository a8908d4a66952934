// Writes with Confluent's client for Node. Arguments: the gateway's URL, and keys.
const assert = require("assert");
const KafkaRest = require("kafka-rest");

const [url, ...keys] = process.argv.slice(2);
const topic = new KafkaRest({ url }).topic("binary");
topic.partitions.list((err, partitions) => {
  assert.ifError(err);
  assert.equal(partitions.length, 7);
});
topic.produce(keys.map((key) => ({ key, value: "node" })), (err, answer) => {
  assert.ifError(err);
  assert.equal(answer.offsets.length, keys.length);
});

// The second request names the schema by the id in the first response.
const order = new KafkaRest.AvroSchema({ type: "record", name: "Order", fields: [{ name: "id", type: "int" }] });
const avro = new KafkaRest({ url }).topic("avro");
avro.produce(order, { id: 7 }, (err) => {
  assert.ifError(err);
  avro.produce(order, { id: 8 }, assert.ifError);
});

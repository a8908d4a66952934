// The cases of the schema registry in test/kafka/clients/README.md, with the two clients for Node.
const assert = require('node:assert')
const fs = require('node:fs')
const https = require('node:https')
const confluent = require('@confluentinc/schemaregistry')
const kafkajs = require('@kafkajs/confluent-schema-registry')
const { create, createFileRegistry } = require('@bufbuild/protobuf')
const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt')
const { dependencies } = require('./package.json')

const { env } = process
const urls = env.REGISTRY.split(',')
const agent = new https.Agent({ ca: fs.readFileSync(env.SSL_CA) })
const schemas = {
  AVRO: '{"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "n", "type": "int"}]}',
  JSON: '{"type": "object", "properties": {"n": {"type": "integer"}}}',
  PROTOBUF: 'syntax = "proto3"; package shop; message Order { int32 n = 1; }',
}

// Each call makes a client with an empty cache.
const ofConfluent = {
  client: (password = env.SASL_PASSWORD) => new confluent.SchemaRegistryClient({
    baseURLs: urls,
    createAxiosDefaults: { httpsAgent: agent, proxy: false },
    basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${env.SASL_USERNAME}:${password}` },
  }),
  names: { AVRO: 'Avro', JSON: 'Json', PROTOBUF: 'Protobuf' },
  async write(topic, type, password) {
    const serializer = new confluent[this.names[type] + 'Serializer'](this.client(password), confluent.SerdeType.VALUE, { autoRegisterSchemas: true })
    if (type !== 'PROTOBUF') return serializer.serialize(topic, { n: 7 })
    const messageType = [{ name: 'Order', field: [{ name: 'n', jsonName: 'n', number: 1, label: 1, type: 5 }] }]
    const file = create(FileDescriptorProtoSchema, { name: 'order.proto', package: 'shop', syntax: 'proto3', messageType })
    const order = createFileRegistry(file, () => undefined).getMessage('shop.Order')
    serializer.registry.add(order)
    return serializer.serialize(topic, create(order, { n: 7 }))
  },
  read(topic, type, bytes) {
    return new confluent[this.names[type] + 'Deserializer'](this.client(), confluent.SerdeType.VALUE, {}).deserialize(topic, bytes)
  },
}

// This client takes one URL, so it waits for that node if it is killed.
const ofKafkaJS = {
  client: (password = env.SASL_PASSWORD) => new kafkajs.SchemaRegistry({ host: urls[0], agent, auth: { username: env.SASL_USERNAME, password } }),
  async patiently(f) {
    for (const end = Date.now() + 120e3; ; await new Promise((resolve) => setTimeout(resolve, 200))) {
      try {
        return await f()
      } catch (e) {
        if (!/ECONN|EPIPE|socket/.test(e.message) || Date.now() > end) throw e
      }
    }
  },
  write(topic, type, password) {
    return this.patiently(async () => {
      const { id } = await this.client(password).register({ type, schema: schemas[type] }, { subject: topic + '-value' })
      return this.client().encode(id, { n: 7 })
    })
  },
  read(topic, type, bytes) {
    return this.patiently(() => this.client().decode(bytes))
  },
}

async function run(client, prefix, by) {
  const exchange = (type) => async () => {
    const topic = `${prefix}.${type}`
    const bytes = await by.write(topic, type)
    assert.ok((await fetch(env.CONTROL + '/kill?topic=_schemas&partition=0', { method: 'POST' })).ok)
    assert.equal((await by.read(topic, type, bytes)).n, 7)
    assert.deepEqual(await by.write(topic, type), bytes)
  }
  const refusals = async () => {
    await assert.rejects(by.write(prefix + '.JSON', 'AVRO'), /incompatible/)
    await assert.rejects(by.write('foreign', 'AVRO'), /lacks the permission/)
    await assert.rejects(by.write(prefix, 'AVRO', 'wrong'), /invalid credentials/)
  }
  for (const [name, f] of Object.entries({ avro: exchange('AVRO'), 'json-schema': exchange('JSON'), protobuf: exchange('PROTOBUF'), refusals })) {
    const outcome = await f().then(() => ({ result: 'ok' }), (e) => ({ result: 'failed', detail: e.stack }))
    console.log(JSON.stringify({ client, version: dependencies[client], case: name, ...outcome }))
  }
}

run('@confluentinc/schemaregistry', env.PREFIX + '.confluent', ofConfluent)
  .then(() => run('@kafkajs/confluent-schema-registry', env.PREFIX + '.kafkajs', ofKafkaJS))

// The client matrix' program for @confluentinc/kafka-javascript, librdkafka's binding for Node, in its promised form.
'use strict'

const { KafkaJS, librdkafkaVersion } = require('@confluentinc/kafka-javascript')
const { main, EARLIEST, LATEST, LOGIN } = require('../matrix')
const { Queue, Fenced, TooLarge, Unsupported, log } = require('../records')

const PREFIX = process.env.PREFIX
const quiet = { info() {}, debug() {}, warn: log, error: log, namespace: () => quiet, setLogLevel() {} }
const client = (login, logger = quiet) => new KafkaJS.Kafka({
  'bootstrap.servers': process.env.BOOTSTRAP, 'client.id': PREFIX, kafkaJS: { logger, logLevel: KafkaJS.logLevel.WARN },
  ...(login && {
    'security.protocol': 'SASL_SSL', 'ssl.ca.location': login.ca,
    'sasl.mechanism': login.mechanism, 'sasl.username': login.username, 'sasl.password': login.password,
  }),
})
const kafka = client(LOGIN)
const INVALID = -1001 // librdkafka's OFFSET_INVALID
const MANY = 2 ** 31 - 1 // retries: as in librdkafka, of which the block kafkaJS makes five
const OVERDUE_MS = 90_000 // longer than the client's timeouts in a transaction

/** Makes a call, and logs its source if it is overdue. A call that never returns would otherwise leave no trace. */
async function watched(call) {
  const timer = setTimeout(() => log('overdue:', String(call)), OVERDUE_MS)
  try {
    return await call()
  } finally {
    clearTimeout(timer)
  }
}

class Producer {
  constructor(codec, maxBytes, more = {}) {
    this.p = kafka.producer({ 'enable.idempotence': true, 'compression.type': codec, 'message.max.bytes': maxBytes, 'linger.ms': 5, retries: MANY, ...more })
  }

  async send(topic, records) {
    const messages = records.map(r => ({ partition: r.partition, key: r.key, value: r.value, headers: Object.fromEntries(r.headers), timestamp: String(r.time) }))
    try {
      await this.p.send({ topic, messages })
    } catch (e) {
      throw e.code === KafkaJS.ErrorCodes.ERR_MSG_SIZE_TOO_LARGE ? new TooLarge() : e
    }
  }

  async close() {
    await this.p.flush({ timeout: 60_000 })
    await this.p.disconnect()
  }
}

let readers = 0

class Reader {
  constructor(group, topic, starts, more = { 'session.timeout.ms': 10_000 }) {
    this.topic = topic
    this.queue = new Queue(1000)
    this.c = kafka.consumer({
      'group.id': group, 'auto.offset.reset': 'earliest', 'enable.auto.commit': false, 'fetch.message.max.bytes': 4 << 20, ...more,
      rebalance_cb: (err, assignment, { assign }) => {
        // Nothing is committed: whoever joins again begins there again.
        if (starts.size > 0 && err.code === KafkaJS.ErrorCodes.ERR__ASSIGN_PARTITIONS) {
          assign(assignment.map(a => ({ ...a, offset: starts.get(a.partition) ?? a.offset })))
        }
      },
    })
  }

  async start() {
    await this.c.connect()
    await this.c.subscribe({ topics: [this.topic] })
    await this.c.run({
      eachMessage: async ({ partition, message: m }) => {
        await this.queue.push({
          partition, offset: Number(m.offset), key: m.key, value: m.value, headers: Object.entries(m.headers ?? {}), time: Number(m.timestamp),
        })
      },
    })
    return this
  }

  next(ms) {
    return this.queue.next(ms)
  }

  owned() {
    return this.c.assignment().map(a => a.partition)
  }

  commit(offsets) {
    return this.c.commitOffsets([...offsets].map(([partition, offset]) => ({ topic: this.topic, partition, offset: String(offset) })))
  }

  async close() {
    this.queue.close()
    await this.c.disconnect()
  }
}

/**
 * Repeats a call that was not done in time, five seconds, as librdkafka wants it. That other errors ask for it, or for an end of the transaction, is not
 * passed on: 1.10.1 takes it from fields that have other names.
 */
async function again(call) {
  for (;;) {
    try {
      return await watched(call)
    } catch (e) {
      if (e.code !== KafkaJS.ErrorCodes.ERR__TIMED_OUT) {
        throw e
      }
      log(e.message)
    }
  }
}

class Exchange {
  constructor(transactionalId, group, topic) {
    this.id = transactionalId
    this.group = group
    this.topic = topic
  }

  async start() {
    await again(() => { // a producer connects once
      // Closing an idle connection ends the hang of sendOffsets that docs/transactions.md describes.
      this.out = new Producer('none', 1 << 20, { 'transactional.id': this.id, 'connections.max.idle.ms': 10_000 })
      return this.out.p.connect()
    })
    await this.join()
    return this
  }

  async join() {
    this.offset = null
    this.member = await new Reader(this.group, this.topic, new Map()).start() // which reads what is committed, by itself
  }

  begin() {
    return watched(() => this.out.p.transaction())
  }

  async next(ms) {
    const r = await this.member.next(ms)
    if (r) {
      this.offset = String(r.offset + 1)
    }
    return r
  }

  send(topic, records) {
    return watched(() => this.out.send(topic, records))
  }

  async end(commit) {
    const { p } = this.out
    if (commit) {
      try {
        if (this.offset) {
          const topics = [{ topic: this.topic, partitions: [{ partition: 0, offset: this.offset }] }]
          await again(() => p.sendOffsets({ consumer: this.member.c, topics }))
        }
        await again(() => p.commit())
        return true
      } catch (e) {
        log(e.message)
        if (e.code === KafkaJS.ErrorCodes.ERR__FENCED) {
          throw new Fenced()
        }
      }
    }
    await again(() => p.abort())
    await this.member.close() // the next one begins where the group is
    await this.join()
    return false
  }

  async close() {
    await this.member.close()
    await this.out.close()
  }
}

const name = (all, value) => Object.keys(all).find(k => all[k] === value)

class Driver {
  client = 'confluent-kafka-javascript'
  version = `${require('@confluentinc/kafka-javascript/package.json').version} (librdkafka ${librdkafkaVersion})`
  a = kafka.admin()
  lacksInTransactions = 'errors in a transaction do not say whether to retry or to abort'

  async producer(codec, maxBytes) {
    const p = new Producer(codec, maxBytes)
    await p.p.connect()
    return p
  }

  refused(login) {
    // Calls end with a timeout alone, and the reason is logged.
    return new Promise((resolve, reject) => {
      const told = message => {
        if (/SASL authentication|SSL handshake/.test(message)) {
          reject(new Error(message))
        }
      }
      const logger = { ...quiet, warn: told, error: told, namespace: () => logger }
      client(login, logger).producer().connect().then(resolve, reject)
    })
  }

  reader(topic, starts, uncommitted) {
    const more = { 'session.timeout.ms': 10_000, 'isolation.level': uncommitted ? 'read_uncommitted' : 'read_committed' }
    return new Reader(`${PREFIX}.reader-${readers++}`, topic, starts, more).start()
  }

  exchange(transactionalId, group, topic) {
    return new Exchange(transactionalId, group, topic).start()
  }

  join(group, topic) {
    return new Reader(group, topic, new Map()).start()
  }

  joinConsumer(group, topic) {
    return new Reader(group, topic, new Map(), { 'group.protocol': 'consumer' }).start()
  }

  // librdkafka's admin client goes on asking a group's coordinator that has moved: a NOT_COORDINATOR in an answer about a group does
  // not empty its cache. Whatever is asked of a coordinator is therefore asked by a client of its own.
  async asked(call) {
    const a = kafka.admin()
    await a.connect()
    try {
      return await call(a)
    } finally {
      await a.disconnect()
    }
  }

  createTopic(topic, numPartitions, replicationFactor, configs) {
    const configEntries = Object.entries(configs).map(([name, value]) => ({ name, value }))
    return this.a.createTopics({ topics: [{ topic, numPartitions, replicationFactor, configEntries }] })
  }

  async describeTopic(topic) {
    const [t] = await this.a.fetchTopicMetadata({ topics: [topic] })
    return [t.partitions.length, t.partitions[0].replicas.length]
  }

  topics() {
    return this.a.listTopics()
  }

  deleteTopic(topic) {
    return this.a.deleteTopics({ topics: [topic] })
  }

  addPartitions() {
    throw new Unsupported('cannot add partitions')
  }

  nodes() {
    throw new Unsupported('cannot describe the cluster')
  }

  topicConfig() {
    throw new Unsupported('cannot read or change configs')
  }

  brokerConfig() {
    return this.topicConfig()
  }

  setTopicConfig() {
    return this.topicConfig()
  }

  async listed() {
    const { groups, errors } = await this.a.listGroups()
    if (errors.length > 0) {
      throw errors[0]
    }
    return groups
  }

  async groups() {
    return (await this.listed()).map(g => g.groupId)
  }

  async groupType(group) {
    return name(KafkaJS.ConsumerGroupTypes, (await this.listed()).find(g => g.groupId === group)?.type)
  }

  async describeGroup(group) {
    const { groups } = await this.asked(a => a.describeGroups([group]))
    if (groups[0].error) {
      throw groups[0].error
    }
    return [name({ Empty: KafkaJS.ConsumerGroupStates.EMPTY }, groups[0].state), groups[0].members.length]
  }

  deleteGroup(group) {
    return this.asked(a => a.deleteGroups([group]))
  }

  async committed(groupId, topic) {
    const [{ partitions }] = await this.asked(a => a.fetchOffsets({ groupId, topics: [topic] }))
    return new Map(partitions.map(p => [p.partition, Number(p.offset)]))
  }

  async offsets(topic, at) {
    const named = at === EARLIEST || at === LATEST
    const all = named ? await this.a.fetchTopicOffsets(topic) : await this.a.fetchTopicOffsetsByTimestamp(topic, at)
    const of = named ? (at === EARLIEST ? 'low' : 'high') : 'offset'
    const got = new Map(all.map(p => [p.partition, Number(p[of])]))
    if ([...got.values()].includes(INVALID)) { // what came for a partition whose leader just moved was an error, which it does not pass on
      throw new Error(`no answer for all partitions of ${topic}`)
    }
    return got
  }

  deleteRecords(topic, partition, before) {
    return this.a.deleteTopicRecords({ topic, partitions: [{ partition, offset: String(before) }] })
  }

  close() {
    return this.a.disconnect()
  }
}

async function start() {
  const d = new Driver()
  await d.a.connect()
  await main(d)
}

start().catch(e => {
  log(e.stack)
  process.exit(1)
})

// The case transactions: see ../README.md. A driver has, for it,
//
//   exchange(transactionalId, group, topic)  reads a topic as a member of a group, with read_committed, and writes in transactions that commit what it
//                                            has read: begin(), next(ms), send(topic, records), end(commit), close()
//
// and may have lacksInTransactions, which goes into the detail. end says whether the transaction is committed. If it is not, next goes on behind the
// last one that is. It throws Fenced if there is another exchange with the same transactional id; after any other error the exchange is of no use any more.
'use strict'

const { Failure, Fenced, codecRecord, baseTime, log } = require('./records')

const COMMITS = 12 // transactions that are committed
const SIZE = 50 // records that each of them reads
const PARTITIONS = 3

const range = n => Array.from({ length: n }, (_, i) => i)

/** Closes an exchange that is of no use any more, which may say so once more. */
const drop = exchange => exchange.close().catch(e => log(e.message))

class Exchanging {
  constructor(suite) {
    this.s = suite
    this.from = suite.topic('questions')
    this.to = suite.topic('answers')
    this.id = suite.topic('exchange')
    this.next = 0 // offset of the next record to read
    this.unsure = false // whether the last transaction is committed, and next therefore further
    this.aborted = [] // transactions that are not, but whose records are all stored
  }

  async run() {
    const base = baseTime()
    await this.s.create(this.from, 1)
    await this.s.create(this.to, PARTITIONS)
    await this.s.send('none', this.from, range(2 * COMMITS * SIZE).map(i => codecRecord('question', i, base)))
    this.x = await this.s.d.exchange(this.id, this.from, this.from)
    for (let n = 0, done = 0; done < COMMITS; n++) {
      done += (await this.exchange(n)) ? 1 : 0
    }
    await this.fence()
    await this.compare()
    return this.s.d.lacksInTransactions
  }

  /** Does a transaction. Each fourth is aborted, and leaders are killed in the middle of some. */
  async exchange(n) {
    let commit = n % 4 !== 3
    let end = 0
    try {
      end = await this.answer(n)
      if (!commit) {
        this.aborted.push(n)
      }
    } catch (e) {
      log(`transaction ${n} is aborted:`, e.message)
      commit = false
    }
    this.s.check('transaction ' + n)
    try {
      if (!(await this.x.end(commit))) {
        return false
      }
    } catch (e) {
      log(`transaction ${n}: the exchange is made anew:`, e.message)
      this.unsure ||= commit
      await drop(this.x)
      this.x = await this.s.d.exchange(this.id, this.from, this.from)
      return false
    }
    this.next = end
    return true
  }

  /** Begins a transaction, and writes an answer to each record that it reads. */
  async answer(n) {
    await this.x.begin()
    const answers = range(PARTITIONS).map(() => [])
    let at = this.next
    for (let i = 0; i < SIZE; i++) {
      let r = null
      while (!r) {
        this.s.check('record ' + at)
        r = await this.x.next(1000)
      }
      if (i === 0 && this.unsure && r.offset > at && r.offset % SIZE === 0) {
        at = this.next = r.offset
      }
      if (r.offset !== at) { // the group has given the partition away and back, in the middle
        throw new Failure(`offset ${r.offset} was read instead of ${at}`)
      }
      at++
      this.unsure = false
      const partition = i % PARTITIONS
      answers[partition].push({ partition, key: Buffer.from(String(r.offset)), value: Buffer.from(`${n}: ${r.value}`), headers: [], time: r.time })
    }
    for (const part of answers) {
      await this.x.send(this.to, part)
      if (part === answers[0] && n === 2) {
        await this.s.kill(this.to, 1)
      }
      if (part === answers[0] && n === 5) {
        log('killed', await this.s.ask('/kill?' + new URLSearchParams({ transactional: this.id })))
      }
    }
    return at
  }

  /** Begins a transaction, which another exchange with the same transactional id then aborts. That one writes each partition's last record. */
  async fence() {
    const one = async (x, value) => {
      await x.begin()
      for (const partition of range(PARTITIONS)) {
        await x.send(this.to, [{ partition, key: Buffer.from('none'), value: Buffer.from(value), headers: [], time: baseTime() }])
      }
    }
    await one(this.x, 'fenced')
    const second = await this.s.d.exchange(this.id, this.from + '.second', this.from)
    await one(second, 'end')
    if (!(await second.end(true))) {
      throw new Failure("the second exchange's transaction is not committed")
    }
    const how = await this.x.end(true).catch(e => e)
    if (!(how instanceof Fenced)) {
      throw new Failure('an exchange that has been replaced ends a transaction: ' + how)
    }
    await drop(this.x)
    await second.close()
  }

  /** Reads the answers: those that are committed are there once each, and the others, whoever wants to see them. */
  async compare() {
    const committed = (await this.answers(false)).filter(r => String(r.value) !== 'end').map(r => Number(r.key)).sort((a, b) => a - b)
    if (String(committed) !== String(range(this.next))) {
      throw new Failure(`${this.next} records are answered, there are ${committed.length} answers to ${new Set(committed).size}`)
    }
    const of = {}
    for (const r of await this.answers(true)) {
      const n = String(r.value).split(':')[0]
      of[n] = (of[n] ?? 0) + 1
    }
    for (const [n, want] of [...this.aborted.map(n => [n, SIZE]), ['fenced', PARTITIONS]]) {
      if (of[n] !== want) {
        throw new Failure(`a reader of all records finds ${of[n]} of the ${want} of transaction ${n}, which was aborted`)
      }
    }
  }

  /** The records of all partitions, up to the last one of each. A reader that has to join its group again begins anew. */
  async answers(uncommitted) {
    const out = new Map()
    const ended = new Set()
    const r = await this.s.d.reader(this.to, new Map(), uncommitted)
    try {
      while (ended.size < PARTITIONS) {
        this.s.check('the answers')
        const got = await r.next(1000)
        if (got) {
          out.set(`${got.partition} ${got.offset}`, got)
        }
        if (String(got?.value) === 'end') {
          ended.add(got.partition)
        }
      }
    } finally {
      await r.close()
    }
    return [...out.values()]
  }
}

module.exports = { Exchanging }

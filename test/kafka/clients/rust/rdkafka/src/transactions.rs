//! Records are read and answered in transactions that commit what was read, while leaders die and some are aborted.

use std::collections::BTreeMap;
use std::time::Duration;

use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::producer::Producer as _;
use rdkafka::{Offset, TopicPartitionList};

use crate::client::{Producer, Reader};
use crate::records::{base_time, codec_record, Record, RECORD_PARTITIONS};
use crate::{ask, failed, kill, Done, Suite};

const COMMITS: usize = 12; // transactions that are committed
const SIZE: usize = 50; // records that each of them reads
const CALL: Duration = Duration::from_secs(60);

/// Repeats a call while its error says that this is the way to go on.
fn again(call: impl Fn() -> KafkaResult<()>) -> KafkaResult<()> {
    loop {
        match call() {
            Err(KafkaError::Transaction(e)) if e.is_retriable() => eprintln!("{e}"),
            other => return other,
        }
    }
}

/// A transactional producer and a member of a group, which reads what is committed.
struct Exchange {
    out: Producer,
    member: Reader,
}

impl Exchange {
    fn new(s: &Suite, id: &str, group: &str, topic: &str) -> Done<Exchange> {
        let out = s.client.transactional(id)?;
        again(|| out.p.init_transactions(CALL))?;
        Ok(Exchange { out, member: s.client.join(group, topic)? })
    }

    fn begin(&mut self) -> Done<()> {
        self.out.forget();
        Ok(self.out.p.begin_transaction()?)
    }

    fn commit(&self, topic: &str, next: i64) -> KafkaResult<()> {
        let mut at = TopicPartitionList::new();
        at.add_partition_offset(topic, 0, Offset::Offset(next))?;
        let group = self.member.c.group_metadata().expect("a group");
        again(|| self.out.p.send_offsets_to_transaction(&at, &group, CALL))?;
        again(|| self.out.p.commit_transaction(CALL))
    }
}

struct Exchanging<'a> {
    s: &'a Suite,
    from: String,
    to: String,
    id: String,
    next: i64,           // offset of the next record to read
    unsure: bool,        // whether the last transaction is committed, and next therefore further
    aborted: Vec<usize>, // transactions that are not, but whose records are all stored
}

pub fn transactions(s: &Suite) -> Done<String> {
    let (from, to, id) = (s.topic("questions"), s.topic("answers"), s.topic("exchange"));
    s.create(&from, 1)?;
    s.create(&to, RECORD_PARTITIONS as i32)?;
    let base = base_time();
    s.send("none", &from, (0..2 * COMMITS * SIZE).map(|i| codec_record("question", i, base)))?;
    let mut x = Exchange::new(s, &id, &from, &from)?;
    let mut e = Exchanging { s, from, to, id, next: 0, unsure: false, aborted: Vec::new() };
    let (mut n, mut done) = (0, 0);
    while done < COMMITS {
        s.check(&|| format!("transaction {n}"))?;
        match e.exchange(&mut x, n) {
            Ok(true) => done += 1,
            Ok(false) => {
                drop(x.member); // the next one begins where the group is
                x.member = s.client.join(&e.from, &e.from)?;
            }
            Err(why) => {
                eprintln!("transaction {n}: the exchange is made anew: {why}");
                drop(x);
                x = Exchange::new(s, &e.id, &e.from, &e.from)?;
            }
        }
        n += 1;
    }
    e.fence(x)?;
    e.compare()?;
    Ok(String::new())
}

impl Exchanging<'_> {
    /// Does a transaction, and says whether it is committed. Each fourth is aborted.
    fn exchange(&mut self, x: &mut Exchange, n: usize) -> KafkaResult<bool> {
        let answered = self.answer(x, n).and_then(|next| {
            if n % 4 == 3 {
                x.out.drain(0, self.s.end)?;
                self.aborted.push(n);
            }
            Ok(next)
        });
        match answered {
            Ok(next) if n % 4 != 3 => match x.commit(&self.from, next) {
                Ok(()) => {
                    self.next = next;
                    return Ok(true);
                }
                Err(KafkaError::Transaction(e)) if e.txn_requires_abort() => eprintln!("transaction {n}: {e}"),
                Err(e) => {
                    self.unsure = true;
                    return Err(e);
                }
            },
            Ok(_) => {}
            Err(e) => eprintln!("transaction {n} is aborted: {e:?}"),
        }
        again(|| x.out.p.abort_transaction(CALL))?;
        Ok(false)
    }

    /// Begins a transaction, and writes an answer to each record that it reads. Leaders are killed in the middle of some.
    fn answer(&mut self, x: &mut Exchange, n: usize) -> Done<i64> {
        x.begin()?;
        let mut at = self.next;
        for i in 0..SIZE {
            match (i, n) {
                (25, 2) => kill(&self.s.control, &self.to, 0)?,
                (25, 5) => ask(&self.s.control, &format!("/kill?transactional={}", self.id))?,
                _ => {}
            }
            let r = loop {
                self.s.check(&|| format!("record {at}"))?;
                if let Some(r) = x.member.next(Duration::from_secs(1))? {
                    break r;
                }
            };
            if i == 0 && self.unsure && r.offset > at && r.offset % SIZE as i64 == 0 {
                self.next = r.offset;
                at = r.offset;
            }
            if r.offset != at {
                // the group has given the partition away and back, in the middle
                return failed(format!("offset {} was read instead of {at}", r.offset));
            }
            at += 1;
            self.unsure = false;
            let value = [format!("{n}: ").as_bytes(), &r.value].concat();
            let answer = Record {
                partition: (i % RECORD_PARTITIONS) as i32,
                key: r.offset.to_string().into_bytes(),
                value,
                time: r.time,
                ..Record::default()
            };
            x.out.send(&self.to, &answer)?;
        }
        Ok(at)
    }

    fn one(&self, x: &mut Exchange, value: &str) -> Done<()> {
        x.begin()?;
        for partition in 0..RECORD_PARTITIONS as i32 {
            x.out.send(&self.to, &Record { partition, value: value.into(), time: base_time(), ..Record::default() })?;
        }
        x.out.drain(0, self.s.end)
    }

    /// Begins a transaction, which another exchange with the same transactional id then aborts. That one writes each partition's last record.
    fn fence(&self, mut first: Exchange) -> Done<()> {
        self.one(&mut first, "fenced")?;
        let mut second = Exchange::new(self.s, &self.id, &format!("{}.second", self.from), &self.from)?;
        self.one(&mut second, "end")?;
        again(|| second.out.p.commit_transaction(CALL))?;
        match again(|| first.out.p.commit_transaction(CALL)) {
            Err(e) if e.rdkafka_error_code() == Some(RDKafkaErrorCode::Fenced) => Ok(()),
            other => failed(format!("a producer that has been replaced commits: {other:?}")),
        }
    }

    /// Reads the answers: those that are committed are there once each, and the others, whoever wants to see them.
    fn compare(&self) -> Done<()> {
        let mut committed: Vec<i64> = Vec::new();
        for r in self.answers("read_committed")?.iter().filter(|r| r.value != b"end") {
            committed.push(String::from_utf8_lossy(&r.key).parse().unwrap_or(-1));
        }
        committed.sort_unstable();
        if committed != (0..self.next).collect::<Vec<i64>>() {
            return failed(format!("{} records are answered, and these have answers: {committed:?}", self.next));
        }
        let mut of: BTreeMap<String, usize> = BTreeMap::new();
        for r in self.answers("read_uncommitted")? {
            let value = String::from_utf8_lossy(&r.value).into_owned();
            *of.entry(value.split(':').next().unwrap_or_default().to_string()).or_default() += 1;
        }
        for n in &self.aborted {
            self.s.equal((n, Some(&SIZE)), (n, of.get(&n.to_string())))?;
        }
        self.s.equal(("fenced", Some(&RECORD_PARTITIONS)), ("fenced", of.get("fenced")))
    }

    /// The records of all partitions, up to the last one of each.
    fn answers(&self, isolation: &str) -> Done<Vec<Record>> {
        let mut out: Vec<Record> = Vec::new();
        for p in 0..RECORD_PARTITIONS as i32 {
            let r = self.s.client.isolated_reader(&self.to, p, 0, isolation)?;
            loop {
                self.s.check(&|| format!("the answers in partition {p}"))?;
                let Some(got) = r.next(Duration::from_secs(1))? else { continue };
                out.push(got);
                if out.last().is_some_and(|r| r.value == b"end") {
                    break;
                }
            }
        }
        Ok(out)
    }
}

"""The cases of the client matrix for clients written in Python: see ../README.md.

A client's program hands main() a driver, an object with the client's own calls:

    client, version, idempotent
    producer(codec, max_bytes)              with send(topic, record, done), which calls done(error or None) once, and close();
                                            codec DEFAULTS: with the client's own settings, nothing but the brokers is set
    reader(topic, partition, offset, time, isolation)
                                            with next(seconds), which returns a record or None, and close(); time in ms or None;
                                            isolation is the client's own if it is left out
    join(group, topic)                      a reader that begins where the group is, else at the beginning, and has owned(),
                                            commit({partition: offset}); close() leaves the group. One thread uses it.
    create_topic(topic, partitions, replicas, configs), describe_topic(topic) -> (partitions, replicas), delete_topic(topic),
    add_partitions(topic, total), nodes(), topic_config(topic, name), set_topic_config(topic, name, value),
    broker_config(node, name), groups(), describe_group(group) -> (state, members), delete_group(group),
    committed(group, topic) -> {partition: offset}, offsets(topic, at) -> {partition: offset}, delete_records(topic, partition, before)
    close()
    exchange(transactional_id, group, topic)
                                            see transactions.py
    topics()                                only where describing a topic makes it
    refusal_is_fatal                        True if the client's idempotent producer takes any refusal for the end
    refusal(login)                          connects by a login that is wrong, tries once, and returns the client's error, None if it
                                            is let in
    join_consumer(group, topic), group_type(group)
                                            join by the consumer protocol (KIP-848), and the type that the group has: only with the
                                            case group-consumer

What a client cannot do raises Unsupported. LOGIN says how a client logs in over TLS; it is None in a run without TLS.
"""

import json
import logging
import os
import random
import re
import sys
import threading
import time
import traceback
import urllib.error
import urllib.parse
import urllib.request
from collections import namedtuple

EARLIEST, LATEST = -2, -1
DEFAULTS = ""
CASE_SECONDS = 300
MAIN_PARTITIONS = 6
MAIN_STEP = 600  # records between two rebalances
RECORD_PARTITIONS = 3

# Times are milliseconds, headers a list of (str, bytes).
Record = namedtuple("Record", "partition offset key value headers time")


Login = namedtuple("Login", "mechanism username password ca")
LOGIN = Login(*(os.environ[n] for n in ("SASL_MECHANISM", "SASL_USERNAME", "SASL_PASSWORD", "SSL_CA"))) if "SSL_CA" in os.environ else None
AT_ONCE = 30  # seconds that a client may take to tell that it is not let in, on a busy machine
SESSION_BATCH = 10  # records


def login_settings(login):
    """A login in the words of kafka-python and aiokafka, but for the certificates."""
    if login is None:
        return {}
    return {"security_protocol": "SASL_SSL", "sasl_mechanism": login.mechanism, "sasl_plain_username": login.username, "sasl_plain_password": login.password}


class Unsupported(Exception):
    """The client has no such thing."""


class Failure(Exception):
    """Something other than expected came."""


class TooLarge(Exception):
    """The broker has refused a record with MESSAGE_TOO_LARGE."""


def log(*what):
    print(time.strftime("%H:%M:%S"), *what, file=sys.stderr, flush=True)


class Deadline:
    def __init__(self, seconds):
        self.end = time.monotonic() + seconds

    def left(self):
        return self.end - time.monotonic()

    def check(self, what):
        if self.left() < 0:
            raise Failure("%s: not in time" % what)


def codec_record(codec, i, base, partition=0):
    """A record that compresses well and that no other equals."""
    value = "value %d of %s: %s" % (i, codec, "compressible " * 12)
    return Record(partition, None, b"key-%04d" % i, value.encode(), [("number", b"%d" % i), ("codec", codec.encode())], base + i * 1000)


def base_time():
    """The time of the first record: a day ago, so that it is not the time of sending."""
    return (int(time.time()) - 86400) * 1000


def numbered(i, base):
    n = b"%d" % i
    return Record(i % RECORD_PARTITIONS, None, n, b"record " + n + b" of the many that are looked at one by one, each of them", [("n", n)], base + i)


def same(got, want):
    if got.key != want.key or got.value != want.value or got.time != want.time or got.headers != want.headers:
        raise Failure("at offset %d: %r=%.60r at %r with headers %r; sent: %r=%.60r at %r with %r" % (
            got.offset, got.key, got.value, got.time, got.headers, want.key, want.value, want.time, want.headers))


class Checker:
    """Compares a partition's records with those that were sent to it, in order and once, or, without idempotence, at least once."""

    def __init__(self, idempotent):
        self.idempotent, self.next, self.offset = idempotent, 0, 0

    def check(self, got, sent):
        """sent(i) is the record that was sent as number i."""
        if got.offset != self.offset:
            raise Failure("offset %d instead of %d" % (got.offset, self.offset))
        self.offset += 1
        if not self.idempotent and got.key != sent(self.next).key:
            for i in range(self.next - 1, max(0, self.next - 10000) - 1, -1):
                if got.key == sent(i).key:
                    self.next = i
                    break
        same(got, sent(self.next))
        self.next += 1


class Killer:
    """Has a leader killed once a count reaches half; hold() at three quarters waits until it is dead."""

    def __init__(self, suite, total, topic, partition):
        self.half, self.gate = total // 2, total * 3 // 4
        self.count, self.lock = 0, threading.Lock()
        self.dead, self.error = threading.Event(), None
        self.kill = lambda: suite.kill(topic, partition)

    def add(self):
        with self.lock:
            self.count += 1
            due = self.count == self.half
        if due:
            threading.Thread(target=self._kill, daemon=True).start()

    def _kill(self):
        try:
            self.kill()
        except Exception as e:
            self.error = e
        self.dead.set()

    def hold(self, n, deadline):
        if n < self.gate or self.dead.is_set() and not self.error:
            return
        if not self.dead.wait(max(0, deadline.left())):
            raise Failure("%d of %d records, and no leader was killed in time" % (self.count, 2 * self.half))
        if self.error:
            raise self.error


class Loop(threading.Thread):
    """A member of a group that a thread of its own reads."""

    def __init__(self, join, group, topic, seen, lock):
        super().__init__(daemon=True)
        self.join_group, self.group, self.topic = join, group, topic
        self.seen, self.seen_lock = seen, lock
        self.ended, self.error, self.owned = threading.Event(), None, []
        self.start()

    def run(self):
        try:
            member = self.join_group(self.group, self.topic)
            while not self.ended.is_set():
                r = member.next(0.2)
                self.owned = sorted(member.owned())
                if r is not None:
                    with self.seen_lock:
                        self.seen.add(r.value)
            member.close()
        except Exception as e:
            log(traceback.format_exc())
            self.error = e

    def leave(self):
        self.ended.set()
        self.join(120)
        if self.error or self.is_alive():
            raise Failure("a member ended with %r, alive: %s" % (self.error, self.is_alive()))


class Suite:
    def __init__(self, driver):
        self.d = driver
        self.prefix, self.control, self.lines = os.environ["PREFIX"], os.environ["CONTROL"], int(os.environ["LINES"])
        self.deadline = None

    def topic(self, name):
        return self.prefix + "." + name

    def kill(self, topic, partition):
        log("killed", self.ask("/kill?" + urllib.parse.urlencode({"topic": topic, "partition": partition})))

    def ask(self, what):
        """Has the runner do something, and waits until it is done."""
        try:
            with urllib.request.urlopen(urllib.request.Request(self.control + what, method="POST"), timeout=CASE_SECONDS) as res:
                return res.read()
        except urllib.error.HTTPError as e:
            raise Failure("asking for %s: %s" % (what, e.read())) from e

    def until(self, what, look, change=None):
        """Looks until what is there. A change is made before, and again every few seconds: its answer may get lost with a node."""
        changed = said = None
        while True:
            err = None
            try:
                if change and (changed is None or time.monotonic() > changed + 5):
                    changed = time.monotonic()
                    change()
            except Unsupported:
                raise
            except Exception as e:
                err = e
                log("%s: %r" % (what, e))
            try:
                got = look()
                if got is not None:
                    return got
            except Unsupported:
                raise
            except Exception as e:
                err = e
            if repr(err) != said:
                said = repr(err)
                log("%s: not yet: %s" % (what, said))
            if self.deadline.left() < 0:
                raise Failure("%s does not come: %r" % (what, err))
            time.sleep(0.1)

    def is_(self, want, get):
        def look():
            got = get()
            if got != want:
                raise Failure("%r, not %r" % (got, want))
            return True

        return look

    def create(self, topic, partitions):
        self.until(topic, self.is_((partitions, 3), lambda: self.d.describe_topic(topic)), lambda: self.d.create_topic(topic, partitions, 3, {}))

    def offsets(self, topic, at):
        return self.until("an answer about offsets", lambda: self.d.offsets(topic, at))

    def send(self, codec, topic, records):
        p = self.d.producer(codec, 1 << 20)
        errors, acks, lock = [], [0], threading.Lock()

        def done(err):
            with lock:
                acks[0] += 1
                if err:
                    errors.append(err)

        for r in records:
            p.send(topic, r, done)
        p.close()
        if errors or acks[0] != len(records):
            raise Failure("%d of %d acknowledged, errors: %r" % (acks[0], len(records), errors[:3]))

    def compare(self, topic, records):
        r = self.d.reader(topic, 0, 0, None)
        c = Checker(self.d.idempotent)
        while c.next < len(records):
            got = r.next(1)
            if got is not None:
                c.check(got, records.__getitem__)
            self.deadline.check("record %d" % c.next)
        r.close()

    def create_topic(self):
        self.create(self.topic("main"), MAIN_PARTITIONS)

    def produce(self, codec):
        topic, base = self.topic(codec), base_time()
        self.create(topic, 1)
        records = [codec_record(codec, i, base) for i in range(1000)]
        self.send(codec, topic, records)
        self.compare(topic, records)

    def group(self):
        self.rebalance(self.topic("main"), self.topic("group"), self.d.join)

    def group_consumer(self):
        topic = self.topic("group-consumer")
        self.create(topic, MAIN_PARTITIONS)
        self.rebalance(topic, topic, self.d.join_consumer, lambda: self.until("the group's type", self.is_("CONSUMER", lambda: self.d.group_type(topic))))

    def rebalance(self, topic, group, join, joined=lambda: None):
        """Two members, the second of which comes later and leaves; joined is called while both are there."""
        seen, lock, base = set(), threading.Lock(), base_time()

        def step(i):
            part = range(i * MAIN_STEP, (i + 1) * MAIN_STEP)
            self.send("none", topic, [Record(n % MAIN_PARTITIONS, None, b"%d" % n, b"main %d" % n, [], base + n) for n in part])
            self.until("the last of the records", self.is_((i + 1) * MAIN_STEP, lambda: len(seen)))

        def owned(*members):
            def look():
                parts = [m.owned for m in members]
                for m in members:
                    if m.error:
                        raise m.error
                if sorted(sum(parts, [])) != list(range(MAIN_PARTITIONS)) or [] in parts:
                    raise Failure("owned: %r" % parts)
                return True

            self.until("the rebalance", look)

        a = Loop(join, group, topic, seen, lock)
        try:
            owned(a)
            step(0)
            b = Loop(join, group, topic, seen, lock)
            try:
                owned(a, b)
                joined()
                step(1)
            finally:
                b.leave()
            owned(a)
            step(2)
        finally:
            a.leave()

    def commit(self):
        topic, group = self.topic("main"), self.topic("commit")
        ends = self.offsets(topic, LATEST)

        def read(member, at, until):
            # Whoever is made to join again by a coordinator that moved may go back to what is committed, but no further, and skips nothing.
            start = dict(at)
            while not until():
                self.deadline.check("at %r of %r" % (at, ends))
                r = member.next(1)
                if r is None:
                    continue
                if not start[r.partition] <= r.offset <= at[r.partition]:
                    raise Failure("partition %d: offset %d was read, not %d (or again something from %d on)" % (
                        r.partition, r.offset, at[r.partition], start[r.partition]))
                at[r.partition] = max(at[r.partition], r.offset + 1)

        at = {p: 0 for p in ends}
        a = self.d.join(group, topic)
        read(a, at, lambda: sum(at.values()) == 3 * MAIN_STEP // 2)
        wanted = {p: o for p, o in at.items() if o > 0}

        def committed():
            got = self.d.committed(group, topic)
            return {p: o for p, o in got.items() if o > 0}

        def commit():
            a.next(0.1)  # some clients join again in here only
            a.commit(dict(at))

        self.until("the commit", self.is_(wanted, committed), commit)
        a.close()
        b = self.d.join(group, topic)
        read(b, at, lambda: at == ends)
        b.close()

    def send_once(self, name, partitions, records):
        """Creates a topic and sends records to it, which are there once: without idempotence that may take another topic."""
        for n in range(20):
            topic = self.topic(name) + (".%d" % n if n else "")
            self.create(topic, partitions)
            self.send("none", topic, records)
            if self.d.idempotent or sum(self.offsets(topic, LATEST).values()) == len(records):
                return topic
        raise Failure("records were sent to 20 topics and are there twice in each")

    def gaps(self):
        r, offsets = self.d.reader(self.topic("gaps"), 0, 0, None), []
        while len(offsets) < 2:
            self.deadline.check("a record after those at %r" % offsets)
            if (got := r.next(1)) is None:
                continue
            offsets.append(got.offset)
            if offsets == [0] and r.next(1) is None:
                self.send("none", self.topic("gaps"), [codec_record("gaps", 1, base_time())])
        r.close()
        if offsets != [0, 2**32 + 1]:
            raise Failure("records at the offsets %r" % offsets)

    def seek_time(self):
        base = base_time()
        records = [codec_record("time", i, base) for i in range(100)]
        topic = self.send_once("time", 1, records)
        for after, want in ((-3600000, 0), (50500, 51), (51000, 51), (99000, 99)):
            got = self.offsets(topic, base + after)[0]
            if got != want:
                raise Failure("%d ms after the first record: offset %d, not %d" % (after, got, want))
            r = self.d.reader(topic, 0, None, base + after)
            rec = None
            while rec is None:
                rec = r.next(1)
                self.deadline.check("the record at %d ms" % after)
            r.close()
            if rec.offset != want:
                raise Failure("seeking to %d ms after the first record: offset %d, not %d" % (after, rec.offset, want))
            same(rec, records[want])
        got = self.offsets(topic, base + 3600000).get(0, -1)
        if got not in (-1, 100):
            raise Failure("after the last record: offset %d" % got)

    def list_offsets(self):
        base = base_time()
        topic = self.send_once("offsets", 3, [codec_record("offsets", i, base, p) for p in range(3) for i in range(10 * (p + 1))])

        def expect(first):
            for at, want in ((EARLIEST, {0: 0, 1: 0, 2: first}), (LATEST, {0: 10, 1: 20, 2: 30})):
                got = self.offsets(topic, at)
                if got != want:
                    raise Failure("offsets at %d: %r, not %r" % (at, got, want))

        expect(0)
        try:
            self.until("the new beginning", self.is_({0: 0, 1: 0, 2: 7}, lambda: self.d.offsets(topic, EARLIEST)), lambda: self.d.delete_records(topic, 2, 7))
        except Unsupported as e:
            return str(e)
        expect(7)

    def admin(self):
        topic, group = self.topic("admin"), self.topic("commit")
        cannot = []

        def step(what, look, change=None):
            try:
                self.until(what, look, change)
            except Unsupported as e:
                cannot.append(str(e))

        def broker_config():
            errors = []
            for node in (1, 2, 3):  # one may be down just now
                try:
                    got = self.d.broker_config(node, "node.id")
                    if got == str(node):
                        return True
                    errors.append(got)
                except Unsupported:
                    raise
                except Exception as e:
                    errors.append(e)
            raise Failure("node.id: %r" % errors)

        def gone():
            if hasattr(self.d, "topics"):
                return topic not in self.d.topics() or None
            try:
                return self.d.describe_topic(topic)[0] == 0 or None
            except Exception as e:
                return "UNKNOWN_TOPIC" in repr(e).upper().replace("UNKNOWNTOPIC", "UNKNOWN_TOPIC") or None

        config = lambda: self.d.topic_config(topic, "retention.ms")
        step("the cluster's nodes", lambda: self.d.nodes() >= 2 or None)
        step("a topic with configurations", self.is_("3600000", config), lambda: self.d.create_topic(topic, 1, 3, {"retention.ms": "3600000"}))
        step("the new retention.ms", self.is_("7200000", config), lambda: self.d.set_topic_config(topic, "retention.ms", "7200000"))
        step("a broker's configuration", broker_config)
        step("four partitions", self.is_(4, lambda: self.d.describe_topic(topic)[0]), lambda: self.d.add_partitions(topic, 4))
        step("the group in the list", lambda: group in self.d.groups() or None)
        step("the group's description", self.is_(("Empty", 0), lambda: self.d.describe_group(group)))
        step("the group gone", lambda: group not in self.d.groups() or None, lambda: self.d.delete_group(group))
        step("the topic gone", gone, lambda: self.d.delete_topic(topic))
        return "; ".join(cannot)

    def large(self):
        topic, base = self.topic("large"), base_time()
        self.create(topic, 1)
        noise = random.Random(1).randbytes(2000000)
        records = [codec_record("large", i, base)._replace(value=(b"%d" % i + noise)[:1000000]) for i in range(3)]
        p = self.d.producer("none", 4 << 20)

        def one(record):
            answer, acked = [], threading.Event()

            def done(err):
                answer.append(err)
                acked.set()

            p.send(topic, record, done)
            p.flush()
            if not acked.wait(max(0, self.deadline.left())):
                raise Failure("no acknowledgement")
            return answer[0]

        for r in records:
            if err := one(r):
                raise Failure("1,000,000 bytes: %r" % err)
        err = one(records[0]._replace(value=noise))
        if not isinstance(err, TooLarge):
            raise Failure("2,000,000 bytes, more than max.message.bytes: %r" % err)
        detail = ""
        if getattr(self.d, "refusal_is_fatal", False):
            detail = "an idempotent producer must be replaced after a batch is refused as too large"
            if not one(records[0]):
                raise Failure("the producer goes on after a refusal: the program says otherwise")
            p.close()
            p = self.d.producer("none", 4 << 20)
        if err := one(records[0]):
            raise Failure("1,000,000 bytes after a refusal: %r" % err)
        p.close()
        self.compare(topic, records + records[:1])
        return detail

    def defaults(self):
        """Sends with the client's own settings and without times, as a short program does, and finds all by reading and by time."""
        topic, total, began = self.topic("defaults"), 1000, int(time.time() * 1000)
        self.create(topic, 1)
        acked, given_up, lock = set(), [], threading.Lock()
        p = self.d.producer(DEFAULTS, 0)

        def send(i):
            def done(err):
                with lock:
                    if err:
                        given_up.append(i)
                        log("record %d is sent again: %r" % (i, err))
                    else:
                        acked.add(i)

            p.send(topic, Record(0, None, b"%d" % i, b"plain %d" % i, [], None), done)

        again, due = 0, list(range(total))
        while len(acked) < total:
            for i in due:
                send(i)
            p.flush()
            time.sleep(0.01)
            with lock:  # a client whose own retries end before a new leader is there is handed the record again
                due, given_up[:] = list(given_up), []
            again += len(due)
            self.deadline.check("%d of %d records acknowledged" % (len(acked), total))
        p.close()
        r, seen = self.d.reader(topic, 0, 0, None), set()
        while len(seen) < total:
            self.deadline.check("%d of %d records read" % (len(seen), total))
            got = r.next(1)
            if got is None:
                continue
            if got.value != b"plain " + got.key or not began <= got.time <= time.time() * 1000 + 1:
                raise Failure("at offset %d: %r=%.60r at %r, sent from %d on" % (got.offset, got.key, got.value, got.time, began))
            seen.add(int(got.key))
        r.close()
        if (first := self.offsets(topic, began - 3600000)[0]) != 0:
            raise Failure("the first record of the last hour has offset %d" % first)
        return "its own retries ended too early for %d records" % again if again else ""

    def wrong_password(self):
        self.refused(LOGIN._replace(password="wrong"), "sasl|authentication")
        return getattr(self.d, "lacks_in_authentication", "")

    def foreign_authority(self):
        self.refused(LOGIN._replace(ca=os.environ["SSL_FOREIGN_CA"]), "certificate")

    def refused(self, login, why):
        """Connects with a wrong setting: the client must tell at once that it is not let in, and why."""
        told = []  # some clients only log the reason
        logged = logging.Handler()
        logged.emit = lambda r: told.append(r.getMessage())
        logging.getLogger().addHandler(logged)
        began = time.monotonic()
        err = self.d.refusal(login)
        took = time.monotonic() - began
        logging.getLogger().removeHandler(logged)
        log("not let in after %.1f s: %r, %r" % (took, err, told[:3]))
        if err is None:
            raise Failure("the client is let in")
        if took > AT_ONCE or not re.search(why, " ".join([repr(err), str(err), *told]), re.IGNORECASE):
            raise Failure("after %.1f s the client does not tell why it is not let in, but %r, %r" % (took, err, told[:3]))

    def session(self):
        """Sends records and reads them, a few at a time, while the runner replaces all nodes' certificates, kills every node once, and lets the
        time pass after which the client must log in again."""
        topic, base = self.topic("session"), base_time()
        self.create(topic, 1)
        p, r, c = self.d.producer("none", 1 << 20), self.d.reader(topic, 0, 0, None), Checker(self.d.idempotent)
        over, errors = threading.Event(), []

        def trial():
            try:
                self.ask("/session")
            except Exception as e:
                errors.append(e)
            over.set()

        def done(err):
            if err:
                errors.append(err)

        threading.Thread(target=trial, daemon=True).start()
        while not over.wait(0.02):  # many clients share the machine
            end = c.next + SESSION_BATCH
            for i in range(c.next, end):
                p.send(topic, codec_record("session", i, base), done)
            while c.next < end:
                self.deadline.check("record %d, errors: %r" % (c.next, errors[:3]))
                got = r.next(1)
                if got is not None:
                    c.check(got, lambda i: codec_record("session", i, base))
        p.close()
        r.close()
        if errors:
            raise errors[0]

    def records(self):
        topic, base = self.topic("records"), base_time()
        self.create(topic, RECORD_PARTITIONS)
        began = time.monotonic()
        self.send_numbered(topic, base)
        sent = time.monotonic()
        self.read_numbered(topic, base)
        return "%d sent in %.1f s, read in %.1f s" % (self.lines, sent - began, time.monotonic() - sent)

    def send_numbered(self, topic, base):
        k = Killer(self, self.lines, topic, 0)
        slots, errors = threading.Semaphore(min(5000, self.lines // 4)), []

        def done(err):
            if err:
                errors.append(err)
            k.add()
            slots.release()

        p = self.d.producer("lz4", 1 << 20)
        for i in range(self.lines):
            k.hold(i, self.deadline)
            if not slots.acquire(timeout=max(0, self.deadline.left())):
                raise Failure("%d of %d are acknowledged, errors: %r" % (k.count, self.lines, errors[:3]))
            p.send(topic, numbered(i, base), done)
        p.close()
        if errors or k.count != self.lines:
            raise Failure("%d of %d are acknowledged, errors: %r" % (k.count, self.lines, errors[:3]))

    def read_numbered(self, topic, base):
        k = Killer(self, self.lines, topic, 1)
        for p in range(RECORD_PARTITIONS):
            r, c = self.d.reader(topic, p, 0, None), Checker(self.d.idempotent)
            while c.next < len(range(p, self.lines, RECORD_PARTITIONS)):
                k.hold(k.count, self.deadline)
                got = None
                while got is None:
                    got = r.next(1)
                    self.deadline.check("partition %d, record %d" % (p, c.next))
                c.check(got, lambda n, p=p: numbered(n * RECORD_PARTITIONS + p, base))
                k.add()
            r.close()
            end = self.offsets(topic, LATEST)[p]
            if end != c.offset and self.d.idempotent:
                raise Failure("partition %d has %d records, %d were sent" % (p, end, c.next))


def main(driver):
    import transactions  # which imports this module

    s = Suite(driver)
    cases = [("create-topic", s.create_topic)]
    cases += [("produce-" + c, lambda c=c: s.produce(c)) for c in ("none", "gzip", "snappy", "lz4", "zstd")]
    cases += [("group", s.group)] + ([("group-consumer", s.group_consumer)] if hasattr(driver, "join_consumer") else [])
    cases += [("commit", s.commit), ("seek-time", s.seek_time), ("gaps", s.gaps), ("list-offsets", s.list_offsets), ("admin", s.admin),
              ("large", s.large), ("defaults", s.defaults), ("records", s.records),
              ("transactions", transactions.Exchanging(s).run),
              ("wrong-password", s.wrong_password), ("foreign-authority", s.foreign_authority), ("session", s.session)]
    wanted = os.environ["CASES"].split()
    for name, run in cases:
        if name not in wanted:
            continue
        began, result = time.monotonic(), "ok"
        s.deadline = Deadline(CASE_SECONDS)
        try:
            detail = run() or ""
        except Unsupported as e:
            result, detail = "unsupported", str(e)
        except Exception as e:
            log(traceback.format_exc())
            result, detail = "failed", repr(e)
        log("%s: %s in %.1f s %s" % (name, result, time.monotonic() - began, detail))
        print(json.dumps({"client": driver.client, "version": driver.version, "case": name, "result": result, "detail": detail}), flush=True)
    driver.close()
    # What a client's threads still wait for is of no interest any more.
    sys.stdout.flush()
    os._exit(0)

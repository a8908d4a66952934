"""The case transactions: see ../README.md. A driver has, for it,

    exchange(transactional_id, group, topic)  reads a topic as a member of a group, with read_committed, and writes in transactions that commit what
                                              it has read: begin(), next(seconds), send(topic, record, done), end(commit), close()

and may have lacks_in_transactions, which goes into the detail. end says whether the transaction is committed. If it is not, next goes on behind the last one
that is. It raises Fenced if there is another exchange with the same transactional id; after any other exception the exchange is of no use any more.
"""

import queue
import urllib.parse

import matrix

COMMITS = 12  # transactions that are committed
SIZE = 50  # records that each of them reads
PARTITIONS = 3


class Fenced(Exception):
    """Another producer has the transactional id now."""


def drop(exchange):
    """Closes an exchange that is of no use any more, which may say so once more."""
    try:
        exchange.close()
    except Exception as e:
        matrix.log(repr(e))


class Exchanging:
    def __init__(self, suite):
        self.s = suite
        self.source, self.to, self.id = suite.topic("questions"), suite.topic("answers"), suite.topic("exchange")
        self.x = None
        self.next = 0  # offset of the next record to read
        self.unsure = False  # whether the last transaction is committed, and next therefore further
        self.aborted = []  # transactions that are not, but whose records are all stored

    def run(self):
        self.s.create(self.source, 1)
        self.s.create(self.to, PARTITIONS)
        base = matrix.base_time()
        self.s.send("none", self.source, [matrix.codec_record("question", i, base) for i in range(2 * COMMITS * SIZE)])
        self.x = self.s.d.exchange(self.id, self.source, self.source)
        done = n = 0
        while done < COMMITS:
            done += self.exchange(n)
            n += 1
        self.fence()
        self.compare()
        return getattr(self.s.d, "lacks_in_transactions", "")

    def acked(self, acks, n):
        for _ in range(n):
            if err := acks.get(timeout=max(0, self.s.deadline.left())):
                raise err if isinstance(err, Exception) else matrix.Failure(err)

    def exchange(self, n):
        """Does a transaction. Each fourth is aborted, and leaders are killed in the middle of some."""
        acks, end, commit = queue.Queue(), 0, n % 4 != 3
        try:
            end = self.answer(n, acks)
            if not commit:
                self.acked(acks, SIZE)
                self.aborted.append(n)
        except Exception as e:
            matrix.log("transaction %d is aborted: %r" % (n, e))
            commit = False
        self.s.deadline.check("transaction %d" % n)
        try:
            committed = self.x.end(commit)
        except Exception as e:
            matrix.log("transaction %d: the exchange is made anew: %r" % (n, e))
            self.unsure = self.unsure or commit
            drop(self.x)
            self.x = self.s.d.exchange(self.id, self.source, self.source)
            return False
        if committed:
            self.next = end
        return committed

    def answer(self, n, acks):
        """Begins a transaction, and writes an answer to each record that it reads."""
        self.x.begin()
        at = self.next
        for i in range(SIZE):
            if i == SIZE // 2 and n == 2:
                self.s.kill(self.to, 0)
            if i == SIZE // 2 and n == 5:
                self.s.ask("/kill?" + urllib.parse.urlencode({"transactional": self.id}))
            r = None
            while r is None:
                self.s.deadline.check("record %d" % at)
                r = self.x.next(1)
            if i == 0 and self.unsure and r.offset > at and r.offset % SIZE == 0:
                at = self.next = r.offset
            if r.offset != at:  # the group has given the partition away and back, in the middle
                raise matrix.Failure("offset %d was read instead of %d" % (r.offset, at))
            at, self.unsure = at + 1, False
            self.x.send(self.to, matrix.Record(i % PARTITIONS, None, b"%d" % r.offset, b"%d: " % n + r.value, [], r.time), acks.put)
        return at

    def fence(self):
        """Begins a transaction, which another exchange with the same transactional id then aborts. That one writes each partition's last record."""

        def one(x, value):
            acks = queue.Queue()
            x.begin()
            for p in range(PARTITIONS):
                x.send(self.to, matrix.Record(p, None, b"", value, [], matrix.base_time()), acks.put)
            self.acked(acks, PARTITIONS)

        one(self.x, b"fenced")
        second = self.s.d.exchange(self.id, self.source + ".second", self.source)
        one(second, b"end")
        if not second.end(True):
            raise matrix.Failure("the second exchange's transaction is not committed")
        try:
            raise matrix.Failure("an exchange that has been replaced ends a transaction: %r" % self.x.end(True))
        except Fenced:
            pass
        drop(self.x)
        second.close()

    def compare(self):
        """Reads the answers: those that are committed are there once each, and the others, whoever wants to see them."""
        committed = [r for r in self.answers("read_committed") if r.value != b"end"]
        if sorted(int(r.key or -1) for r in committed) != list(range(self.next)):
            raise matrix.Failure("%d records are answered, there are %d answers to %d" % (self.next, len(committed), len({r.key for r in committed})))
        of = [r.value.partition(b":")[0] for r in self.answers("read_uncommitted")]
        for n in self.aborted:
            if of.count(b"%d" % n) != SIZE:
                raise matrix.Failure("a reader of all records finds %d of those of transaction %d, which was aborted" % (of.count(b"%d" % n), n))
        if of.count(b"fenced") != PARTITIONS:
            raise matrix.Failure("a reader of all records finds %d of an exchange that was replaced" % of.count(b"fenced"))

    def answers(self, isolation):
        """The records of all partitions, up to the last one of each."""
        out = []
        for p in range(PARTITIONS):
            r, got = self.s.d.reader(self.to, p, 0, None, isolation), None
            while got is None or got.value != b"end":
                self.s.deadline.check("the answers in partition %d" % p)
                got = r.next(1)
                if got is not None:
                    out.append(got)
            r.close()
        return out

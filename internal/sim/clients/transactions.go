package clients

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// txnProducer is an application with a transactional id. In each transaction it writes a tag to some partitions, and
// usually also commits the tag as an offset of its group. Then it commits, aborts, hangs for longer than its timeout, or
// disappears. Its next instance takes over, and the previous instance may come back as if nothing had happened.
//
// With transaction version 1 it adds partitions to the transaction before it writes there. With version 2 (KIP-890)
// their leaders do so, and each transaction has an epoch of its own.
type txnProducer struct {
	*Client
	id       *checks.TransactionalID
	version2 bool
	timeout  time.Duration
	identity checks.Identity
	routes   []*txnRoute
	// The coordinators of the transactional id and of the group.
	ids, group coordinatorConn
	// raises is true if the next InitProducerId request only bumps the epoch of the current producer id (KIP-360).
	raises bool
	// pending counts the unanswered InitProducerId requests. Each may still be executed, and would then fence this
	// producer.
	pending int
	keeps   bool      // it keeps its epoch although the outcome of a batch is unknown to it
	repeats bool      // a sequence number was used again with the present epoch
	began   time.Time // when the transaction began
	former  bool      // the next instance has taken over, or will
	over    bool
}

// txnRoute is a partition that a producer writes to.
type txnRoute struct {
	part  *checks.Partition
	conn  *Conn
	next  int32 // sequence number
	known bool  // a batch with the present epoch is stored there
	// again is nonzero if the next batch reuses the sequence number of a batch that may already be stored. It is then
	// the next batch's record count.
	again int32
}

// txnLoad is the shared state of the producers with transactional ids.
type txnLoad struct {
	producers []*txnProducer
	created   bool // checks.TransactionTopic has been created
	ending    bool // every producer makes its last transactions
	returning int  // former instances that are still to come back, and other requests that come late
}

// newTransactions starts the producers with transactional ids, and readers of their committed
// records.
func (w *Load) newTransactions() {
	if w.Workload.Transactional == 0 {
		return
	}
	w.NewClient(func(c *Client) { c.createTransactional() })
	for i := range w.Workload.TransactionalParts {
		part := checks.NewPartition(checks.TransactionTopic, i)
		w.Transactions.Partitions = append(w.Transactions.Partitions, part)
		r := &consumer{part: part, committed: true}
		r.Client = w.NewClient(func(*Client) {
			for !w.txns.created {
				r.Sleep(50 * ms)
			}
			r.consume()
		})
	}
	for i := range w.Workload.Transactional {
		p := &txnProducer{version2: (uint64(i)+w.Seed)%2 == 0, timeout: w.Workload.TransactionTimeout}
		p.start(w, w.Transactions.NewID(fmt.Sprint("txn", i)), p.run)
		w.txns.producers = append(w.txns.producers, p)
	}
}

func (c *Client) createTransactional() {
	w := c.w
	for !w.txns.created {
		code, err := c.create(checks.TransactionTopic, w.Workload.TransactionalParts, w.Workload.Replication)
		w.txns.created = err == nil && (code == nil || code == kerr.TopicAlreadyExists)
		c.Sleep(c.Between(5*ms, 100*ms))
	}
}

// start gives the producer its transactional id, and a thread that does f.
func (p *txnProducer) start(w *Load, id *checks.TransactionalID, f func()) {
	p.id = id
	p.ids, p.group = coordinatorConn{kind: coordinatorOfTransactions, key: id.Name}, coordinatorConn{kind: coordinatorOfGroups, key: id.Group}
	for _, part := range w.Transactions.Partitions {
		p.routes = append(p.routes, &txnRoute{part: part})
	}
	p.Client = w.NewClient(func(*Client) { f() })
}

// run makes transactions, as one instance after the other.
func (p *txnProducer) run() {
	l := &p.w.txns
	for !l.created {
		p.Sleep(50 * ms)
	}
	for !l.ending {
		if p.initialize() != accepted {
			continue
		}
		p.checkOffset(true)
		for !l.ending && p.transaction() {
			if p.Rand.IntN(4) == 0 {
				p.checkOffset(false)
			}
			p.Sleep(p.Between(0, 2*p.w.Workload.Pace))
		}
		p.hangUp()
	}
	p.finish()
	p.hangUp()
	p.over = true
}

func (p *txnProducer) hangUp() {
	p.ids.hangUp()
	p.group.hangUp()
	for _, r := range p.routes {
		if r.conn != nil {
			r.conn.Close()
			r.conn = nil
		}
	}
}

// transaction makes a transaction, and returns whether the producer can make another one.
func (p *txnProducer) transaction() (goesOn bool) {
	p.began = p.w.Clock.Now()
	t := p.id.Begin()
	v := p.fill(t)
	if v == accepted && p.Rand.IntN(12) == 0 {
		p.w.Counts["transactions left alone for about their timeout"]++
		if p.Sleep(p.Between(p.timeout/2, 2*p.timeout)); p.Rand.IntN(2) == 0 {
			v = p.fill(t)
		}
	}
	switch {
	case v != accepted:
		return v == abortable && p.abort(t)
	case p.Rand.IntN(6) == 0:
		p.disappear(t)
		return false
	}
	return p.end(t, p.Rand.IntN(5) > 0)
}

// fill writes the tag of a transaction to some partitions, and usually also commits the tag as an offset.
func (p *txnProducer) fill(t *checks.Transaction) responseClass {
	routes := make([]*txnRoute, 1+p.Rand.IntN(len(p.routes)))
	for i, at := range p.Rand.Perm(len(p.routes))[:len(routes)] {
		routes[i] = p.routes[at]
	}
	if !p.version2 {
		if v := p.persist(func() responseClass { return p.addPartitions(routes) }); v != accepted {
			return v
		}
	}
	for _, r := range routes {
		if v := p.write(t, r); v != accepted {
			return v
		}
	}
	if p.Rand.IntN(3) == 0 {
		return accepted
	}
	return p.commitOffset(t)
}

// end ends a transaction, and returns whether the producer can go on with its identity.
func (p *txnProducer) end(t *checks.Transaction, commit bool) (goesOn bool) {
	for was := p.identity; ; {
		switch p.askEnd(t, commit) {
		case accepted:
			if p.version2 && !p.former && p.Rand.IntN(8) == 0 {
				p.repeatLate(was, t, commit)
			}
			return true
		case unanswered:
			if !p.version2 {
				// The request may still be carried out. It would end the next transaction if that
				// had the same epoch.
				p.w.Counts["ends of transactions without an answer"]++
				p.raises = p.Rand.IntN(2) == 0
				return false
			}
		case abortable:
			if !commit {
				return false
			}
			commit = false
		case fenced:
			return false
		}
		p.Sleep(p.Between(5*ms, 50*ms))
	}
}

// abort aborts a transaction in which something has failed, and returns whether the producer can go
// on with its identity.
func (p *txnProducer) abort(t *checks.Transaction) (goesOn bool) {
	if !p.end(t, false) {
		return false
	}
	if p.keeps {
		p.keeps = false
		return true
	}
	// With version 1 a batch that is still on its way could get into the next transaction, if that
	// had the same epoch.
	p.raises = !p.version2 && p.Rand.IntN(2) == 0
	return p.version2
}

// disappear abandons an open transaction. Usually the instance comes back later as a zombie and continues the
// transaction, often after the next instance has taken over.
func (p *txnProducer) disappear(t *checks.Transaction) {
	w := p.w
	w.Counts["transactional producers gone"]++
	if p.Rand.IntN(3) == 0 {
		return
	}
	p.later(p.identity, 3*time.Second, func(z *txnProducer) {
		w.Counts["transactional producers back"]++
		if z.Rand.IntN(2) == 0 && z.fill(t) != accepted {
			return
		}
		z.end(t, z.Rand.IntN(4) > 0)
	})
}

// repeatLate resends one of a transaction's requests after the transaction has ended. With transaction version 2 the
// request must have no effect.
func (p *txnProducer) repeatLate(as checks.Identity, t *checks.Transaction, commit bool) {
	p.later(as, time.Second, func(z *txnProducer) {
		z.w.Counts["late requests of transactions"]++
		switch z.Rand.IntN(3) {
		case 0:
			z.askEnd(t, commit)
		case 1:
			b := t.Batches[z.Rand.IntN(len(t.Batches))]
			if k := z.connectLeader(b.Part); k != nil {
				k.await(z.produce(k, b), z.w.Workload.Patience)
				k.Close()
			}
		default:
			if z.tryOffset(t) == accepted {
				z.w.Fail("%v takes an offset after it has ended", t)
			}
		}
	})
}

// later runs f after a random delay of up to d, as a former instance of the producer that has the given identity.
func (p *txnProducer) later(as checks.Identity, d time.Duration, f func(z *txnProducer)) {
	w := p.w
	w.txns.returning++
	z := &txnProducer{version2: p.version2, timeout: p.timeout, identity: as, former: true}
	z.start(w, p.id, func() {
		z.Sleep(z.Between(0, d))
		f(z)
		z.hangUp()
		w.txns.returning--
	})
	for i, r := range p.routes {
		z.routes[i].next, z.routes[i].known, z.routes[i].again = r.next, r.known, r.again
	}
}

// checkFenced checks that there is a reason for a producer to be fenced: a newer one, or the
// timeout of its transaction.
func (p *txnProducer) checkFenced(by string) {
	w := p.w
	w.Counts["transactional producers fenced"]++
	clocks := w.Counts[engine.FaultPrefix+"clock jump"] + w.Counts[engine.FaultPrefix+"clock drift"]
	if open := w.Clock.Now().Sub(p.began); !p.former && p.pending == 0 && clocks == 0 && open < p.timeout && !p.id.Replaced(p.identity) {
		w.Fail("%s: %s fences its producer %+v, which nobody has replaced, %v after it has begun a transaction that has %v",
			p.id.Name, by, p.identity, open, p.timeout)
	}
}

// Time limits after healing. Cluster.Bound adds election timeouts to them.
const (
	lastTimeout = 5 * time.Second  // the timeout of the transactions that are left open at the end
	endedWithin = 10 * time.Second // for a transaction to end after its timeout
)

// finish makes a last transaction, and often leaves another one open permanently.
func (p *txnProducer) finish() {
	p.timeout, p.raises = lastTimeout, false
	for committed := false; !committed; {
		if p.initialize() == accepted {
			p.checkOffset(true)
			p.began = p.w.Clock.Now()
			t := p.id.Begin()
			committed = p.fill(t) == accepted && p.end(t, true)
		}
	}
	p.checkOffset(false)
	if p.Rand.IntN(3) > 0 {
		p.began = p.w.Clock.Now()
		p.fill(p.id.Begin())
		p.w.Counts["transactions left open for good"]++
	}
}

// FinishTransactions has every transactional producer commit once more, and waits until the
// transactions that were left open have timed out.
func (w *Load) FinishTransactions() {
	l := &w.txns
	if len(l.producers) == 0 || w.Failed != nil {
		return
	}
	l.ending = true
	over := func() bool {
		for _, p := range l.producers {
			if !p.over {
				return false
			}
		}
		return l.returning == 0
	}
	if !w.Run(w.Bound(2*checks.WritableWithin), over) && w.Failed == nil {
		for _, p := range l.producers {
			if !p.over {
				w.Fail("%s can't commit a transaction %v after healing: %s", p.id.Name, w.Bound(2*checks.WritableWithin), w.Describe())
			}
		}
		w.Fail("former instances of transactional producers are not answered %v after healing: %s", w.Bound(2*checks.WritableWithin), w.Describe())
	}
	if !w.Run(w.Bound(lastTimeout+endedWithin), w.AllStable) && w.Failed == nil {
		w.Fail("a transaction with a timeout of %v is still open after %v: %s", lastTimeout, w.Bound(lastTimeout+endedWithin), w.Describe())
	}
}

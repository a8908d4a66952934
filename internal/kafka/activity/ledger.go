package activity

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Ledger has the activity of a node's clients. The zero value is ready, and it is safe for concurrent use.
type Ledger struct {
	groups           recentNames
	transactionalIDs recentNames

	mu        sync.Mutex
	intervals [adminapi.ClientIntervals]*interval
	open      map[*Conn]struct{} // the connections that have made a request

	users      map[string]*userCounters
	otherUsers userCounters
}

// Conn counts the requests of one connection. Its methods must not be called concurrently.
type Conn struct {
	ledger  *Ledger
	address string
	library string
	virtual bool

	throttledUntil time.Time

	// These fields describe the last request. name is written under Ledger.mu.
	name     adminapi.ClientName
	clientID string // before it was shortened
	interval uint64
	row      *row          // nil before the first request
	user     *userCounters // nil before authentication
	group    string        // the last group that a request has used
}

// Connect returns the Conn for a new connection from an IP address. The caller must close it. A virtual connection exists
// only within the node, so only its requests are counted.
func (l *Ledger) Connect(address string, virtual bool) *Conn {
	return &Conn{ledger: l, address: address, virtual: virtual}
}

// SetLibrary names the client's library for the following requests.
func (c *Conn) SetLibrary(library string) { c.library = shortened(library, maxLibrary) }

// ExtendThrottle notes that a response tells the client to wait, and returns by how much that prolongs the connection's
// wait. The waits of pipelined requests overlap.
func (c *Conn) ExtendThrottle(now time.Time, wait time.Duration) time.Duration {
	if wait <= 0 {
		return 0
	}

	remaining := max(c.throttledUntil.Sub(now), 0)
	c.throttledUntil = now.Add(max(wait, remaining))
	return max(wait-remaining, 0)
}

// Request is a request that has been handled.
type Request struct {
	User, ClientID    string
	Body              kmsg.Request
	BytesIn, BytesOut int
	Throttle          time.Duration
	Usage             *Usage
}

// Record counts a request.
func (c *Conn) Record(now time.Time, r *Request) {
	done := tally{signs: c.signsOf(r), topics: r.Usage.topics}
	done.counts = adminapi.ClientCounts{
		Requests: 1, API: kmsg.NameForKey(r.Body.Key()),
		BytesIn: int64(r.BytesIn), BytesOut: int64(r.BytesOut), DiskBytes: r.Usage.diskBytes,
		ThrottleMs: (r.Throttle + time.Millisecond - 1).Milliseconds(),
	}
	if failure := r.Usage.failure.Load(); failure != nil {
		done.counts.Errors = 1
		done.counts.Error = failure.Message
	}

	r.Usage.diskBytes = 0
	c.count(now, r, &done)
	if c.user != nil {
		c.user.add(r)
	}
}

// RecordDiskReads counts the disk reads that the last request's usage has gained since Record.
func (c *Conn) RecordDiskReads(now time.Time, usage *Usage) {
	if usage.diskBytes == 0 {
		return
	}

	done := tally{counts: adminapi.ClientCounts{DiskBytes: usage.diskBytes}}
	usage.diskBytes = 0
	c.count(now, &Request{User: c.name.User, ClientID: c.clientID}, &done)
}

func (c *Conn) count(now time.Time, r *Request, done *tally) {
	number := intervalAt(now)
	sameClient := c.row != nil && c.clientID == r.ClientID && c.name.User == r.User && c.name.Library == c.library
	if sameClient && c.interval == number {
		if counted := c.row.add(done); counted {
			return
		}
	}
	c.recordInNewRow(number, r, done)
}

func (c *Conn) recordInNewRow(number uint64, r *Request, done *tally) {
	name := adminapi.ClientName{User: r.User, ClientID: shortened(r.ClientID, maxClientID), Address: c.address, Library: c.library}

	l := c.ledger
	l.mu.Lock()
	defer l.mu.Unlock()

	if c.row == nil && !c.virtual {
		done.counts.NewConnections = 1
		done.signs.Connections = 1
		if l.open == nil {
			l.open = map[*Conn]struct{}{}
		}
		l.open[c] = struct{}{}
	}

	c.name = name
	c.clientID = r.ClientID
	c.interval = number
	c.user = l.countersOf(r.User, number)
	c.row = l.interval(number).rowFor(0, name)
	c.row.add(done)
}

// Close ends the connection. One that has made no request is counted under its address.
func (c *Conn) Close(now time.Time) {
	if c.virtual {
		return
	}

	l := c.ledger
	l.mu.Lock()
	defer l.mu.Unlock()

	delete(l.open, c)
	if c.row == nil {
		name := adminapi.ClientName{Address: c.address, Library: c.library}
		l.interval(intervalAt(now)).rowFor(0, name).add(&tally{counts: adminapi.ClientCounts{NewConnections: 1}})
	}
}

// interval returns the interval with a number, which replaces the one of a minute earlier. It needs l.mu.
func (l *Ledger) interval(number uint64) *interval {
	slot := number % adminapi.ClientIntervals
	old := l.intervals[slot]
	if old != nil && old.number == number {
		return old
	}

	for _, r := range old.rows() {
		r.retire() // Otherwise idle connections would retain the topics.
	}
	l.intervals[slot] = newInterval(number)
	return l.intervals[slot]
}

// Clients returns the clients that are connected or have been active in the last minute, in no particular order.
func (l *Ledger) Clients(now time.Time) []adminapi.Client {
	rows, connected := l.list(intervalAt(now))

	sum := newTotals(exactly)
	for age := range rows {
		for _, r := range rows[age] {
			client := r.snapshot(age)
			if weight(&client.ClientCounts) > 0 { // A row that was displaced since list is empty.
				sum.add(&client)
			}
		}
	}
	for _, name := range connected {
		sum.add(&adminapi.Client{ClientName: name, Connections: 1})
	}
	return sum.clients
}

// list returns the rows by the age of their intervals, and the client of each open connection.
func (l *Ledger) list(newest uint64) (rows [adminapi.ClientIntervals][]*row, connected []adminapi.ClientName) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for age := range rows {
		number := newest - uint64(age)
		in := l.intervals[number%adminapi.ClientIntervals]
		if in != nil && in.number == number {
			rows[age] = in.rows()
		}
	}

	connected = make([]adminapi.ClientName, 0, len(l.open))
	for c := range l.open {
		connected = append(connected, c.name)
	}
	return rows, connected
}

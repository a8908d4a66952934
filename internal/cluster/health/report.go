package health

import (
	"encoding/binary"
	"errors"
	"math"
	"time"
)

// Cause says what is wrong with a degraded node.
type Cause uint8

// The first three causes are the stages of the write path. The numbers are sent between nodes.
const (
	Processor Cause = iota
	Disk
	Network
	BrokenLink // the node and one peer can't reach each other, but both reach the rest

	stages = BrokenLink
)

// String returns the name that metrics, the log and the admin protocol use.
func (c Cause) String() string { return [...]string{"processor", "disk", "network", "link"}[c] }

// Finding says why a node is suspected.
type Finding struct {
	Node  int32
	Cause Cause
	// Delay is the node's latency at that stage. Others is the highest latency within a majority that excludes it.
	Delay, Others time.Duration
	// Peer is the other end of a BrokenLink.
	Peer int32
	// Probation is how much longer the node must stay healthy. It is 0 while the fault lasts.
	Probation time.Duration
}

// load is the latency and throughput of a stage. work is in CPU microseconds or bytes per second.
type load struct {
	delay time.Duration
	work  uint64
}

// link is a node's view of its connection with a peer. The work is what it receives from the peer.
type link struct {
	peer int32
	up   bool // the peer is connected, and its reports arrive
	// steady means that up has been unchanged for long enough to measure the latency.
	steady bool
	load
}

// report is what a node tells its peers about itself.
type report struct {
	processor, disk load
	clientBytes     uint64 // bytes per second received from and sent to clients
	links           []link // by ascending peer
	suspected       []Finding
	// degraded lists the nodes for which the sender has itself counted a majority of suspicions. A node at one end
	// of a broken link misses reports, and relies on these lists instead.
	degraded []Finding
	// recent has each stage's recent latency (window.recent).
	recent [stages]time.Duration
	// members is the fingerprint of the nodes that the sender knows, if links leaves out the quiet ones (links.go).
	// Otherwise it is 0.
	members uint64
	// catchingUp says that a catch-up explains the disk's latency (catchup.go).
	catchingUp bool
	// catchUpPeers are the nodes to which the sender is sending a catch-up (catchup_link.go).
	catchUpPeers []int32
}

// encode writes the fields in their order as uvarints, durations in microseconds, and each list with a length
// prefix. A later release may append fields. The report of a hundred nodes fits into a packet, so it crosses a
// link that drops larger messages.
func (r *report) encode() []byte {
	var b []byte
	put := func(numbers ...uint64) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
	}
	put(micros(r.processor.delay), r.processor.work, micros(r.disk.delay), r.disk.work, r.clientBytes)
	put(uint64(len(r.links)))
	for _, l := range r.links {
		put(uint64(l.peer), bit(l.up), bit(l.steady), micros(l.delay), l.work)
	}
	for _, list := range [][]Finding{r.suspected, r.degraded} {
		put(uint64(len(list)))
		for _, f := range list {
			put(uint64(f.Node), uint64(f.Cause), micros(f.Delay), micros(f.Others), uint64(f.Peer), micros(f.Probation))
		}
	}
	put(micros(r.recent[Processor]), micros(r.recent[Disk]), micros(r.recent[Network]))

	hasCatchUp := r.catchingUp || len(r.catchUpPeers) > 0
	if r.members != 0 || hasCatchUp {
		put(r.members)
	}
	if hasCatchUp {
		put(bit(r.catchingUp), uint64(len(r.catchUpPeers)))
		for _, peer := range r.catchUpPeers {
			put(uint64(peer))
		}
	}
	return b
}

func micros(d time.Duration) uint64 { return uint64(max(d, 0) / time.Microsecond) }

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

var errMalformed = errors.New("malformed health message")

func decodeReport(b []byte) (*report, error) {
	d := decoder{rest: b}
	r := &report{processor: d.load(), disk: d.load(), clientBytes: d.next(maxNumber)}
	for range d.length() {
		r.links = append(r.links, link{peer: d.node(), up: d.next(1) == 1, steady: d.next(1) == 1, load: d.load()})
	}
	r.suspected = d.findings()
	r.degraded = d.findings()
	r.recent = [stages]time.Duration{Processor: d.duration(), Disk: d.duration(), Network: d.duration()}
	if len(d.rest) > 0 {
		r.members = d.next(maxNumber)
	}
	if len(d.rest) > 0 {
		r.catchingUp = d.next(maxNumber) == 1
		for range d.length() {
			r.catchUpPeers = append(r.catchUpPeers, d.node())
		}
	}
	return r, d.err
}

// maxNumber bounds durations and work, so that their sums and multiples do not overflow. maxListed
// bounds the lists.
const (
	maxNumber = 1 << 48
	maxListed = 1 << 12
)

// decoder reads uvarints. After an error it returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) next(most uint64) uint64 {
	x, n := binary.Uvarint(d.rest)
	if n <= 0 || x > most {
		*d = decoder{err: errMalformed}
		return 0
	}
	d.rest = d.rest[n:]
	return x
}

func (d *decoder) length() uint64 { return d.next(maxListed) }
func (d *decoder) node() int32    { return int32(d.next(math.MaxInt32)) }
func (d *decoder) duration() time.Duration {
	return time.Duration(d.next(maxNumber)) * time.Microsecond
}
func (d *decoder) load() load { return load{delay: d.duration(), work: d.next(maxNumber)} }

func (d *decoder) findings() (list []Finding) {
	for range d.length() {
		list = append(list, Finding{
			Node: d.node(), Cause: Cause(d.next(uint64(BrokenLink))), Delay: d.duration(), Others: d.duration(),
			Peer: d.node(), Probation: d.duration(),
		})
	}
	return list
}

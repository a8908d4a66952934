package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

const (
	// maxClockError is how much a node's clock may differ. Retention is rarely below an hour.
	maxClockError = 10 * time.Minute
	// clockTimeout bounds the wait for another node's time.
	clockTimeout = 5 * time.Second
	// clockRetry is the time between two comparisons while a node that joins waits for its clock to
	// be set.
	clockRetry = time.Second
)

// Clocks compares this node's clock with those of the others.
//
// A leader gives records their time of arrival and deletes those that are too old, by its own
// clock. One that is days ahead would delete everything. So a node joins a cluster only with a
// clock like the cluster's, and leads nothing while all others have another time.
type Clocks struct {
	Clock clock.Clock
	Peers interface {
		rpc.Caller
		PeerVersion(node int32) uint32
	}
}

// Tell answers a call of rpc.MethodTime.
func (c Clocks) Tell() []byte { return binary.AppendVarint(nil, c.Clock.Now().UnixMilli()) }

// ahead returns how much this node's clock is ahead of those of the nodes that answer, which is
// negative if it is behind, ascending.
func (c Clocks) ahead(ctx context.Context, nodes []int32) (all []time.Duration) {
	var mu sync.Mutex
	asked := clock.Group{Clock: c.Clock}
	for _, id := range nodes {
		asked.Go(func() {
			ctx, cancel := clock.WithTimeout(ctx, c.Clock, clockTimeout)
			defer cancel()
			before := c.Clock.Now()
			body, err := c.Peers.Call(ctx, id, rpc.MethodTime, nil)
			if err != nil {
				return // it can't be reached, or runs an older release
			}
			theirs, n := binary.Varint(body)
			if n <= 0 {
				return
			}
			after := c.Clock.Now()
			mu.Lock()
			defer mu.Unlock()
			all = append(all, before.Add(after.Sub(before)/2).Sub(time.UnixMilli(theirs)))
		})
	}
	asked.Wait()
	slices.Sort(all)
	return all
}

func wrong(ahead time.Duration) bool { return ahead.Abs() > maxClockError }

// clockFault returns the error for a wrong clock, with its remedy.
func clockFault(ahead time.Duration) error {
	way := "ahead of"
	if ahead < 0 {
		way = "behind"
	}
	return fmt.Errorf("this node's clock is %v %s those of the others: set it, for example with chrony or systemd-timesyncd", ahead.Abs().Round(time.Second), way)
}

// cannotTell reports whether a node is connected, and runs a release that does not tell its time.
// Any other node that gives no answer is asked again.
func (c Clocks) cannotTell(node int32) bool {
	v := c.Peers.PeerVersion(node)
	return v != 0 && v < transport.TimeVersion
}

// Await returns once the clock of a node that joins agrees with the cluster's. Meanwhile it calls
// tell with the reason for the wait. When ctx ends, the error names the fault.
func (c Clocks) Await(ctx context.Context, peers []int32, tell func(string)) error {
	for {
		older := slices.ContainsFunc(peers, c.cannotTell)
		all := c.ahead(ctx, peers)
		wait := clockRetry
		switch {
		case len(all) == 0 && older:
			return ctx.Err()
		case len(all) == 0:
			wait /= 20
		case !wrong(all[len(all)/2]):
			return ctx.Err()
		}
		err := clock.Sleep(ctx, c.Clock, wait)
		if len(all) == 0 && err != nil {
			return fmt.Errorf("no node of --peers answers: %w", err)
		}
		if len(all) > 0 {
			fault := clockFault(all[len(all)/2])
			tell("its clock: " + fault.Error())
			if err != nil {
				return fault
			}
		}
	}
}

// ErrClocksUnknown says that too few nodes have told their time to judge this node's clock.
var ErrClocksUnknown = errors.New("too few nodes tell their time")

// Check returns an error with the remedy if this node's clock is wrong: more nodes agree on another
// time than on this node's. It returns nil if most agree with this node, or if the others run a
// release that does not tell its time. Otherwise the error is ErrClocksUnknown. For example, two
// nodes that disagree can't know which of them is right.
func (c Clocks) Check(ctx context.Context, others []int32) error {
	all := c.ahead(ctx, others)
	if len(all) == 0 && slices.ContainsFunc(others, c.cannotTell) {
		return nil
	}
	rest := slices.DeleteFunc(slices.Clone(all), func(d time.Duration) bool { return !wrong(d) })
	ours := 1 + len(all) - len(rest)
	var theirs []time.Duration // the most that agree with each other
	for first, last := 0, 0; last < len(rest); last++ {
		for wrong(rest[last] - rest[first]) {
			first++
		}
		if last-first >= len(theirs) {
			theirs = rest[first : last+1]
		}
	}
	switch {
	case len(theirs) > ours:
		return clockFault(theirs[len(theirs)/2])
	case len(theirs) == ours || len(all) == 0:
		return ErrClocksUnknown
	}
	return nil
}

// Jumped reports whether the wall clock was set to a very different time between two readings.
func Jumped(before, after time.Time) bool {
	return wrong(after.Round(0).Sub(before.Round(0)) - after.Sub(before)) // Round drops the monotonic time
}

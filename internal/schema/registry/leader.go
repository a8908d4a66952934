package registry

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// serveAsLeader answers a request on the node that leads the topic. It takes a copy of the call,
// because each attempt has its own leader.
func (r *Registry) serveAsLeader(ctx context.Context, c call) *answer {
	r.startLoader()
	if r.cfg.Image().Recovering(metadata.SchemasTopic, 0) {
		return failed(coord.ErrLoading, false) // The recovery has not raised Image.SchemaFloor yet.
	}
	if err := r.ctx.Err(); err != nil {
		return failed(err, false)
	}
	c.leader = &leader{registry: r, ctx: ctx, may: r.permissionsOf(c.Client), parseUntil: r.cfg.Clock.Now().Add(parseTimeout)}
	for {
		result, err := c.route.handle(&c)
		if err == nil {
			a := answerOf(result)
			a.Unchanged = !c.leader.wrote.Load()
			return a
		}
		if ctx.Err() != nil {
			return failed(err, true) // The write may still be under way.
		}
		if errors.Is(err, errLarge) {
			c.leader.large = true
		} else if !errors.Is(err, errChanged) {
			return failed(err, c.leader.wrote.Load())
		}
	}
}

// permissionsOf returns the permissions of a request's client, which may be nil, on the leader.
func (r *Registry) permissionsOf(client *Client) Permissions {
	if client == nil {
		return Permissions{}
	}
	may := Permissions{Identity: auth.Identity{Principal: client.Principal, Groups: client.Groups}, Host: client.Host, Audit: r.cfg.Audit}
	if client.Restricted {
		may.Policy = r.cfg.Policy()
	}
	return may
}

// leader gives one request access to the state. The callbacks of peek, read and write run under the shard's lock.
type leader struct {
	registry *Registry
	ctx      context.Context
	wrote    atomic.Bool // the request's last decision had records
	may      Permissions

	parser     schema.Parser // may be used only inside withParser
	parseUntil time.Time
	large      bool // the request needs the large parser
}

// peek calls f with the state, without confirming the leadership with a quorum. The state may be stale, so no response
// may depend on peek alone.
func (l *leader) peek(f func(*state)) error {
	err := coord.ErrLoading
	l.registry.runtime.EachServing(func(served coord.State) {
		s := served.(*state)
		err = s.checkCurrent()
		if err == nil {
			f(s)
		}
	})
	return err
}

// read returns the result of f once a quorum has confirmed that this node leads.
func (l *leader) read(f func(*catalog.Catalog) (any, error)) (any, error) {
	return l.withQuorum(func(s *state, done func(any, error)) {
		result, err := f(s.catalog)
		s.reply(done, result, err)
	})
}

// write calls decide when all earlier writes are committed, and returns the decision's result when
// its records are committed too.
func (l *leader) write(decide change) (any, error) {
	decideInTime := func(all *catalog.Catalog) (decision, error) {
		if l.ctx.Err() != nil {
			return decision{}, coord.ErrNotAvailable
		}
		d, err := decide(all)
		l.wrote.Store(err == nil && len(d.records) > 0)
		return d, err
	}
	return l.withQuorum(func(s *state, done func(any, error)) {
		s.enqueue(write{decide: decideInTime, done: done})
	})
}

// withQuorum calls handle, and returns the result that handle passes to done, once a quorum has confirmed that this
// node leads.
func (l *leader) withQuorum(handle func(s *state, done func(any, error))) (any, error) {
	type outcome struct {
		result any
		err    error
	}
	answered := make(chan outcome, 1)
	confirmed := func(result any, err error) { answered <- outcome{result, err} }
	coord.AskPartition(l.registry.runtime, 0, confirmed, func(served coord.State, done func(any, error)) {
		s := served.(*state)
		if err := s.checkCurrent(); err != nil {
			s.reply(done, nil, err)
			return
		}
		handle(s, done)
	})
	o, err := clock.Recv(l.registry.cfg.Clock, l.ctx, answered)
	if err != nil {
		return nil, err
	}
	return o.result, o.err
}

package bystanders

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// crowdHosts is how many addresses a crowd is spread over. None of them is the bystander's.
const crowdHosts = 4

// crowd is the clients that fill a limit. They run until the test ends.
type crowd struct {
	rig     *rig
	members []*member
	running sync.WaitGroup
	failed  atomic.Pointer[error] // the first error of a member
}

// member is one client of a crowd.
type member struct {
	rig   *rig
	ctx   context.Context // ends with the test
	index int
	steps atomic.Int64
}

func newCrowd(r *rig) *crowd {
	c := &crowd{rig: r}
	r.t.Cleanup(c.running.Wait)
	return c
}

// add starts n members. run must call advance whenever its member is doing what the row is about. It returns when the
// member's context ends. An earlier error fails the test.
func (c *crowd) add(n int, run func(*member) error) {
	for range n {
		m := &member{rig: c.rig, ctx: c.rig.t.Context(), index: len(c.members)}
		c.members = append(c.members, m)
		c.running.Go(func() {
			if err := run(m); err != nil && m.ctx.Err() == nil {
				c.failed.CompareAndSwap(nil, new(fmt.Errorf("%s: %w", m.name(), err)))
			}
		})
	}
}

func (c *crowd) failure() error {
	if err := c.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *crowd) everyMemberHasBegun() error {
	if err := c.failure(); err != nil {
		c.rig.t.Fatal(err)
	}
	for _, m := range c.members {
		if m.steps.Load() == 0 {
			return fmt.Errorf("%s has made no progress", m.name())
		}
	}
	return nil
}

func (c *crowd) progress() (steps int64) {
	for _, m := range c.members {
		steps += m.steps.Load()
	}
	return steps
}

func (m *member) name() string { return fmt.Sprint("crowd-", m.index) }

func (m *member) advance() { m.steps.Add(1) }

// link returns the member's network. If it has a rate, the bulk data that it carries counts as progress.
func (m *member) link(rate int) link {
	return link{host: byte(2 + m.index%crowdHosts), rate: rate, carried: m.advance}
}

// repeat gives the member a client on a link with a rate, and calls step until it fails or the test ends.
func (m *member) repeat(rate int, opts []kgo.Opt, step func(*kgo.Client) error) error {
	client, err := m.rig.newClient(m.ctx, m.name(), m.link(rate), opts...)
	if err != nil {
		return err
	}
	closeClient := sync.OnceFunc(client.Close)
	defer closeClient()
	defer context.AfterFunc(m.ctx, closeClient)() // Only this ends a request that is half sent.

	return m.loop(func() error { return step(client) })
}

// repeatHTTP is like repeat for an HTTP client.
func (m *member) repeatHTTP(rate int, step func(*http.Client) error) error {
	client := httpClient(m.link(rate))
	defer client.CloseIdleConnections()

	return m.loop(func() error { return step(client) })
}

// loop calls step until it fails or the test ends. Each step counts as progress.
func (m *member) loop(step func() error) error {
	for m.ctx.Err() == nil {
		if err := step(); err != nil {
			return err
		}
		m.advance()
	}
	return nil
}

// untilFull is repeat for a member that leaves state behind. leave creates the nth piece, and reports whether there is
// enough. Only then does progress begin, and the member slows down to the pace of a bystander.
func (m *member) untilFull(leave func(client *kgo.Client, n int) (full bool, err error)) error {
	n := 0
	return m.repeat(0, nil, func(client *kgo.Client) error {
		for {
			n++
			full, err := leave(client, n)
			if err != nil {
				return err
			}
			if full {
				time.Sleep(roundPause)
				return nil
			}
		}
	})
}

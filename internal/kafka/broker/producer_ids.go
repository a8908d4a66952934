package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// producerIDs hands out producer ids from blocks that it gets from the controller.
type producerIDs struct {
	env *request.Env

	// turn holds one token, whose holder may use next and end. It is a channel and not a mutex, so that a request can
	// stop waiting while another one waits for the controller.
	turn      chan struct{}
	next, end int64 // The ids in [next, end) are unused.
}

func newProducerIDs(env *request.Env) *producerIDs {
	p := &producerIDs{env: env, turn: make(chan struct{}, 1)}
	p.turn <- struct{}{}
	return p
}

// producerIDBlock is how many ids a node takes from the controller at a time. The ids that are left
// when the node stops are never used.
const producerIDBlock = 1000

// producerIDWait bounds the wait for a block. It is well below the clients' request timeout, so that they get a
// retriable error while the metadata has no leader, and the requests behind theirs are answered in time.
const producerIDWait = 10 * time.Second

// allocate returns an id that no producer has had.
func (p *producerIDs) allocate(ctx context.Context) (int64, error) {
	ctx, cancel := clock.WithTimeout(ctx, p.env.Clock, producerIDWait)
	defer cancel()
	if _, err := clock.Recv(p.env.Clock, ctx, p.turn); err != nil {
		return -1, err
	}
	defer func() { p.turn <- struct{}{} }()

	if p.next == p.end {
		first, err := p.env.Controller.AllocateProducerIDs(ctx, producerIDBlock)
		if err != nil {
			return -1, fmt.Errorf("allocating producer ids: %w", err)
		}
		p.next = first
		p.end = first + producerIDBlock
	}

	id := p.next
	p.next++
	return id, nil
}

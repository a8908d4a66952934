package registry

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// Turns is a fair semaphore. It admits Total requests at a time, and PerUser of any one user. A request first waits
// among those of its user, and then among all. So a user with many requests delays another one by no more than PerUser
// turns. The exported fields never change, and only Waits may be nil.
type Turns struct {
	Clock          clock.Clock
	Waits          *waits.Monitor
	Total, PerUser int

	mu sync.Mutex
	// queues holds each user's requests in arrival order. The key everyone holds the requests that have passed their
	// user's queue. Closing a channel ends its request's wait. Callers bound the number of requests.
	queues map[string][]chan struct{}
}

const everyone = ""

// Take waits for a turn until ctx ends. user is the result of Permissions.User. Without an error, the caller must call
// end once.
func (t *Turns) Take(ctx context.Context, user string) (end func(), err error) {
	leaveOwn, err := t.pass(ctx, user, t.PerUser)
	if err != nil {
		return nil, err
	}
	leaveCommon, err := t.pass(ctx, everyone, t.Total)
	if err != nil {
		leaveOwn()
		return nil, err
	}

	holder := t.openHolder(user)
	holder.Add(waits.RegistryRequests, 1)
	return func() {
		holder.Close()
		leaveCommon()
		leaveOwn()
	}, nil
}

// openHolder names the holder of a turn. user is a principal, or the address of an anonymous client.
func (t *Turns) openHolder(user string) *waits.Holder {
	name, isPrincipal := strings.CutPrefix(user, "User:")
	if !isPrincipal {
		return t.Waits.Open(user)
	}

	holder := t.Waits.Open("")
	holder.Identify(name, "")
	return holder
}

// pass joins a queue, and waits until fewer than width requests are ahead.
func (t *Turns) pass(ctx context.Context, name string, width int) (leave func(), err error) {
	own := make(chan struct{})
	t.mu.Lock()
	if t.queues == nil {
		t.queues = map[string][]chan struct{}{}
	}
	t.queues[name] = append(t.queues[name], own)
	free := len(t.queues[name]) <= width
	t.mu.Unlock()

	leave = func() { t.leave(name, width, own) }
	if free {
		return leave, nil
	}

	wait := t.Waits.Queue(waits.RegistryRequests).Begin()
	defer wait.End()
	if _, err := clock.Recv(t.Clock, ctx, own); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// leave removes a request from a queue. If the request held a turn, the first waiting request gets that turn.
func (t *Turns) leave(name string, width int, own chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	position := slices.Index(t.queues[name], own)
	queue := slices.Delete(t.queues[name], position, position+1)
	t.queues[name] = queue
	switch {
	case len(queue) == 0:
		delete(t.queues, name)
	case position < width && len(queue) >= width:
		close(queue[width-1])
	}
}

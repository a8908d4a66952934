package remote

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// A breaker opens after failuresToOpen failures in a row, and closes after successesToClose successes in a row.
const failuresToOpen, successesToClose = 3, 10

// breaker is a circuit breaker. The zero value is closed, which means that its subject is used.
type breaker struct {
	// cause is the latest failure while the breaker is open, and nil while it is closed.
	cause error
	// streak counts the results in a row that speak against the present state.
	streak int
}

// after returns the state that follows a result, which is nil for a success.
func (b breaker) after(result error) breaker {
	isOpen := b.cause != nil
	failed := result != nil
	switch {
	case isOpen == failed:
		return breaker{cause: result}
	case failed && b.streak+1 >= failuresToOpen, !failed && b.streak+1 >= successesToClose:
		return breaker{cause: result}
	}
	return breaker{cause: b.cause, streak: b.streak + 1}
}

// Status says what keeps records from travelling through the bucket, or makes that expensive.
type Status struct {
	// Uploads is why this node's uploads fail, and Deletions why its deletions do. They are nil if all is well.
	Uploads, Deletions error
	// Followers says why followers get this node's records directly, by node.
	Followers map[int32]error
	// KeepsDeleted says that the bucket has versioning or soft deletion.
	KeepsDeleted bool
}

// health has the breakers of the bucket and of the followers.
type health struct {
	log *slog.Logger
	// opened tells the prober that a breaker has opened.
	opened chan struct{}

	mu                 sync.Mutex
	uploads, deletions breaker
	proven             bool              // an upload of this process has succeeded
	followers          map[int32]breaker // only those that are not zero
	keepsDeleted       bool
}

func (h *health) init(log *slog.Logger) {
	h.log = log
	h.opened = make(chan struct{}, 1)
	h.followers = map[int32]breaker{}
}

// working returns those of the nodes that are likely to get records through the bucket. It changes the slice.
func (h *health) working(nodes []int32) []int32 {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !h.proven || h.uploads.cause != nil {
		return nil
	}
	return slices.DeleteFunc(nodes, func(node int32) bool { return h.followers[node].cause != nil })
}

func (h *health) observeUpload(result error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.proven = h.proven || result == nil
	h.uploads = h.advance(h.uploads, result, "uploads for remote replication")
}

func (h *health) observeDownload(node int32, result error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.followers[node] = h.advance(h.followers[node], result, "a follower's downloads for remote replication", "peer", node)
	if h.followers[node].cause == nil && h.followers[node].streak == 0 {
		delete(h.followers, node)
	}
}

// forget drops the breaker of a node that is down, for which the bucket is not to blame.
func (h *health) forget(node int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.followers, node)
}

func (h *health) observeDeletion(kept bool, result error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.deletions = h.deletions.after(result)
	if result == nil {
		h.keepsDeleted = kept
	}
}

// advance returns a breaker's next state, and reports a change. mu is held.
func (h *health) advance(b breaker, result error, subject string, attributes ...any) breaker {
	next := b.after(result)
	switch {
	case b.cause == nil && next.cause != nil:
		h.log.Warn(subject+" fail, so records are replicated directly", append(attributes, "error", result)...)
		select {
		case h.opened <- struct{}{}:
		default: // A signal is pending.
		}
	case b.cause != nil && next.cause == nil:
		h.log.Info(subject+" work again", attributes...)
	}
	return next
}

// doubts returns the followers that are left out, and whether frequent probes could change anything.
func (h *health) doubts() (leftOut []int32, inDoubt bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, node := range slices.Sorted(maps.Keys(h.followers)) {
		if h.followers[node].cause != nil {
			leftOut = append(leftOut, node)
		}
	}

	unsettled := func(b breaker) bool { return b.cause != nil || b.streak > 0 }
	return leftOut, len(leftOut) > 0 || !h.proven || unsettled(h.uploads) || unsettled(h.deletions)
}

// Status returns the present problems.
func (s *Service) Status() Status {
	h := &s.health
	h.mu.Lock()
	defer h.mu.Unlock()

	status := Status{Uploads: h.uploads.cause, Deletions: h.deletions.cause, KeepsDeleted: h.keepsDeleted, Followers: map[int32]error{}}
	for node, b := range h.followers {
		if b.cause != nil {
			status.Followers[node] = b.cause
		}
	}
	return status
}

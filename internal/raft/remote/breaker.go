package remote

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
)

const (
	// A breaker opens after failuresToOpen failures in a row, and closes after successesToClose successes in a row.
	failuresToOpen, successesToClose = 3, 10
	// Probes are small, so they may succeed where objects do not. If a breaker opens again before it has seen
	// successesToForgive successes, it stays open four times as long, up to mostRelapses times over.
	successesToForgive, mostRelapses = 20, 3
)

// breaker is a circuit breaker. The zero value is closed, which means that its subject is used.
type breaker struct {
	// cause is the latest failure while the breaker is open, and nil while it is closed.
	cause error
	// streak counts the results in a row that speak against the present state.
	streak int
	// probation is how many more successes a closed breaker needs until its relapses are forgotten.
	probation, relapses int
	// cooldown is how many more results an open breaker ignores.
	cooldown int
}

// after returns the state that follows a result, which is nil for a success.
func (b breaker) after(result error) breaker {
	isOpen := b.cause != nil
	failed := result != nil

	switch {
	case b.cooldown > 0:
		b.cooldown--
		return b
	case isOpen && failed:
		return breaker{cause: result, relapses: b.relapses}
	case isOpen && b.streak+1 >= successesToClose:
		return breaker{probation: successesToForgive, relapses: b.relapses}
	case isOpen, failed && b.streak+1 < failuresToOpen:
		b.streak++
		return b
	case failed && b.probation > 0:
		relapses := min(b.relapses+1, mostRelapses)
		return breaker{cause: result, relapses: relapses, cooldown: successesToClose<<(2*relapses) - successesToClose}
	case failed:
		return breaker{cause: result}
	case b.probation > 1:
		return breaker{probation: b.probation - 1, relapses: b.relapses}
	}
	return breaker{}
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
	if h.followers[node] == (breaker{}) {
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

// doubts returns the followers that are left out, and whether any breaker is open.
func (h *health) doubts() (leftOut []int32, anyOpen bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, node := range slices.Sorted(maps.Keys(h.followers)) {
		if h.followers[node].cause != nil {
			leftOut = append(leftOut, node)
		}
	}
	return leftOut, len(leftOut) > 0 || h.uploads.cause != nil || h.deletions.cause != nil
}

// Status returns the present problems.
func (s *Service) Status() Status {
	h := &s.health
	h.mu.Lock()
	defer h.mu.Unlock()

	status := Status{Uploads: h.uploads.cause, KeepsDeleted: h.keepsDeleted, Followers: map[int32]error{}}
	if status.Uploads == nil { // A bucket that is down has only one problem.
		status.Deletions = h.deletions.cause
	}
	for node, b := range h.followers {
		if b.cause != nil {
			status.Followers[node] = b.cause
		}
	}
	return status
}

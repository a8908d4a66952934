package gateway

import (
	"net/http"
	"sync"

	"github.com/chronik-go/chronik/internal/config"
)

// waitingLimits returns how many streams and long polls a node allows in all, and for one user at one address. They grow
// with the limit on connections, and leave most of those to other requests.
func waitingLimits(connections int) (all int64, perClient int) {
	connections = max(connections, config.HTTPConnections)
	return int64(connections) * 5 / 16, connections / 4
}

// A client with fewer than fewWaiting streams and long polls may use a reserve, so that a few proxies or large
// applications can't lock it out. waitingReserveDivisor gives the reserve as a fraction of the node's limit.
const (
	fewWaiting            = 16
	waitingReserveDivisor = 6
)

// waiters counts streams and long polls. Its zero value is ready for use.
type waiters struct {
	mu       sync.Mutex
	all      int64
	byClient map[string]int
}

// enter counts a request, or fails with status 503. After a success the caller must call leave.
// connections is the gateway's limit on connections.
func (w *waiters) enter(client string, connections int) error {
	maxWaiting, maxClientWaiting := waitingLimits(connections)

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byClient[client] < fewWaiting {
		maxWaiting += maxWaiting / waitingReserveDivisor
	}
	if w.all >= maxWaiting || w.byClient[client] >= maxClientWaiting {
		return Refuse(http.StatusServiceUnavailable, "%d requests are already waiting on this node, of which %d are yours: "+
			"retry later, or on another node", w.all, w.byClient[client])
	}
	if w.byClient == nil {
		w.byClient = map[string]int{}
	}
	w.all++
	w.byClient[client]++
	return nil
}

func (w *waiters) leave(client string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all--
	w.byClient[client]--
	if w.byClient[client] == 0 {
		delete(w.byClient, client)
	}
}

func (w *waiters) count() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.all
}

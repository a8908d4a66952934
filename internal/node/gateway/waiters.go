package gateway

import (
	"net/http"
	"sync"
)

// maxWaiting bounds the streams and long polls of a node, and maxClientWaiting those of one user at one address.
const maxWaiting, maxClientWaiting = 1280, 1024

// waiters counts streams and long polls. Its zero value is ready for use.
type waiters struct {
	mu       sync.Mutex
	all      int64
	byClient map[string]int
}

// enter counts a request, or fails with status 503. After a success the caller must call leave.
func (w *waiters) enter(client string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == maxWaiting || w.byClient[client] == maxClientWaiting {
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

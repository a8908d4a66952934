package waits

import (
	"cmp"
	"maps"
	"strings"
	"sync/atomic"
)

// maxIDBytes bounds the client id that a Holder keeps.
const maxIDBytes = 200

// Client names a client. It chooses ID itself, so that must be escaped for display. User and ID are empty until the
// client has sent a request.
type Client struct{ User, ID, Address string }

// Holder counts how much of each limit one connection holds, in the limit's own unit. It is safe for concurrent use.
type Holder struct {
	monitor *Monitor
	client  atomic.Pointer[Client]
	held    [Count]atomic.Int64
}

// Open returns the Holder of a new connection from an IP address. The caller must close it.
func (m *Monitor) Open(address string) *Holder {
	if m == nil {
		return nil
	}

	h := &Holder{monitor: m}
	h.client.Store(&Client{Address: address})

	m.mu.Lock()
	defer m.mu.Unlock()
	m.holders[h] = struct{}{}
	return h
}

// Close forgets the holder and what it holds. Later calls of its methods have no effect on the Monitor.
func (h *Holder) Close() {
	if h == nil {
		return
	}

	h.monitor.mu.Lock()
	defer h.monitor.mu.Unlock()
	delete(h.monitor.holders, h)
}

// Identify names the holder's user and client id. It allocates only if they have changed.
func (h *Holder) Identify(user, id string) {
	if h == nil {
		return
	}

	id = id[:min(len(id), maxIDBytes)]
	known := h.client.Load()
	if known.User != user || known.ID != id {
		// The id may be a part of a large request, which the holder must not keep in memory.
		h.client.Store(&Client{User: user, ID: strings.Clone(id), Address: known.Address})
	}
}

// Add counts n more units of a limit. A release passes a negative number.
func (h *Holder) Add(limit Limit, n int64) {
	if h != nil {
		h.held[limit].Add(n)
	}
}

// Share is one client's part of a limit, over all its connections.
type Share struct {
	Client Client
	// Percent is its part of what all clients hold together.
	Percent int
	// Holders is the number of clients that hold some of the limit. If it is 0, the other fields are empty.
	Holders int
}

// largestHolder returns the client that holds the most of a limit. If address is not empty, only the clients there count.
func (m *Monitor) largestHolder(limit Limit, address string) Share {
	byClient := m.heldByClient(limit)
	maps.DeleteFunc(byClient, func(c Client, _ int64) bool { return address != "" && c.Address != address })
	if len(byClient) == 0 {
		return Share{}
	}

	var largest Client
	var most, total int64
	for client, held := range byClient {
		total += held
		if held > most || held == most && sortsBefore(client, largest) {
			largest = client
			most = held
		}
	}
	return Share{Client: largest, Percent: int(most * 100 / total), Holders: len(byClient)}
}

func (m *Monitor) heldByClient(limit Limit) map[Client]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()

	byClient := map[Client]int64{}
	for h := range m.holders {
		if held := h.held[limit].Load(); held > 0 {
			byClient[*h.client.Load()] += held
		}
	}
	return byClient
}

// sortsBefore orders clients that hold the same amount, so that the status names the same one each time.
func sortsBefore(a, b Client) bool {
	return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Address, b.Address)) < 0
}

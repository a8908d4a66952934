package kerberos

import (
	"slices"
	"sync"
)

// missingHosts are the advertised hosts for which a node does not seem to have a key.
type missingHosts struct {
	mu    sync.Mutex
	hosts []string
}

// reset starts again with the hosts that no key is named after.
func (m *missingHosts) reset(advertised []string, keys []longTermKey) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.hosts = slices.DeleteFunc(slices.Clone(advertised), func(host string) bool {
		return slices.ContainsFunc(keys, func(k longTermKey) bool { return k.owner.isAt(host) })
	})
}

// accepted removes the hosts that a valid ticket was for.
func (m *missingHosts) accepted(service Principal) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.hosts = slices.DeleteFunc(m.hosts, service.isAt)
}

func (m *missingHosts) list() []string {
	m.mu.Lock()
	defer m.mu.Unlock()

	return slices.Clone(m.hosts)
}

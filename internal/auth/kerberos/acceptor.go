package kerberos

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// AcceptorConfig configures an Acceptor.
type AcceptorConfig struct {
	// Keytab is the path of the node's keys. Tickets are accepted with the keys of each of its principals whose first
	// component is Service.
	Keytab, Service string
	// Hosts are the names that the node advertises. They are only for MissingHosts.
	Hosts []string
	// Rules map principals to user names.
	Rules Rules
	// Realm is the default realm of the rules. If it is empty, the service must have keys in only one realm, which is used.
	Realm  string
	Logger *slog.Logger
}

// Acceptor authenticates the clients of a node. It never contacts a KDC, has no goroutine, and is safe for concurrent use.
type Acceptor struct {
	cfg     AcceptorConfig
	replays *replayCache
	missing missingHosts // It has its own lock, because mu is held while the keytab is read.

	mu      sync.Mutex
	raw     []byte        // the content of the keytab that keys come from
	keys    []longTermKey // never changed in place
	failure string        // why the keytab could not be read last time, or ""
}

// NewAcceptor reads the keytab. It fails if that has no AES key of the service.
func NewAcceptor(cfg AcceptorConfig) (*Acceptor, error) {
	cfg.Keytab = KeytabPath(cfg.Keytab)
	a := &Acceptor{cfg: cfg, replays: newReplayCache(maxAuthenticators)}
	if _, err := a.reload(); err != nil {
		return nil, err
	}
	if cfg.Realm != "" {
		return a, nil
	}

	realm := a.keys[0].owner.Realm
	if slices.ContainsFunc(a.keys, func(k longTermKey) bool { return k.owner.Realm != realm }) {
		return nil, fmt.Errorf("the keytab %s has keys in several realms: name the default realm with --kerberos-realm", cfg.Keytab)
	}
	a.cfg.Realm = realm
	return a, nil
}

// Realm returns the default realm.
func (a *Acceptor) Realm() string { return a.cfg.Realm }

// Principals returns the names for which tickets are accepted.
func (a *Acceptor) Principals() []string { return owners(a.currentKeys()) }

// MissingHosts returns the advertised hosts that the keytab had no principal for when it was last read, and for which
// no client has shown a valid ticket since it changed. It does not block.
func (a *Acceptor) MissingHosts() []string { return a.missing.list() }

// currentKeys returns the service's keys. It reads the keytab for each login, so a new key counts at once. While the file
// can't be used, the last keys stay in force.
func (a *Acceptor) currentKeys() []longTermKey {
	a.mu.Lock()
	defer a.mu.Unlock()

	changed, err := a.reload()
	if err != nil {
		if err.Error() != a.failure {
			a.cfg.Logger.Warn("the Kerberos keytab can't be reloaded, so the previous keys stay in use", "error", err)
		}
		a.failure = err.Error()
		return a.keys
	}

	if changed || a.failure != "" {
		a.cfg.Logger.Info("the Kerberos keytab was reloaded", "principals", owners(a.keys), "kvno", newestVersion(a.keys))
	}
	a.failure = ""
	return a.keys
}

func (a *Acceptor) reload() (changed bool, err error) {
	raw, err := inputs.ReadRegular(a.cfg.Keytab)
	if err != nil {
		return false, err
	}
	if a.keys != nil && bytes.Equal(raw, a.raw) {
		return false, nil
	}

	all, err := parseKeytab(a.cfg.Keytab, raw)
	if err != nil {
		return false, err
	}
	keys := keysWhere(all, func(k longTermKey) bool { return k.owner.isOf(a.cfg.Service) })
	if len(keys) == 0 {
		return false, fmt.Errorf("the keytab %s has no AES key of the service %q, only of %s: check sasl.kerberos.service.name",
			a.cfg.Keytab, a.cfg.Service, strings.Join(owners(all), ", "))
	}

	a.raw = raw
	a.keys = keys
	a.missing.reset(a.cfg.Hosts, keys)
	return true, nil
}

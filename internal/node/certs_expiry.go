package node

import (
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/cluster/expiry"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/link/dial"
)

// linkExpiryAge is how long the expiry times in the links' files are cached.
const linkExpiryAge = time.Minute

var fileExpiryDesc = prometheus.NewDesc("chronik_certificate_file_expiry_timestamp_seconds",
	"First expiry time among the CAs that the node trusts for peers, clients, the identity provider or object storage, "+
		"and in the keystore and truststore of a cluster link.", []string{"file"}, nil)

// fileExpiries collects the expiry times of all certificates that a node depends on, apart from its own chains.
type fileExpiries struct {
	n *Node
	// fixed has the files that the node reads only at its start, by their paths.
	fixed map[string]certs.Expiry
	links cachedValue[map[string]certs.Expiry]
}

// fixedExpiries reads the CA files of token issuers and of object storage.
func fixedExpiries(cfg *config.Node) map[string]certs.Expiry {
	paths := []string{cfg.OIDC.CAFile}
	for _, service := range cfg.OIDC.Services() {
		paths = append(paths, service.CAFile)
	}
	for _, address := range []string{cfg.Remote.URL, cfg.Remote.RestoreFrom, cfg.RemoteReplicationURL} {
		if u, err := url.Parse(address); err == nil {
			paths = append(paths, u.Query().Get("ca"))
		}
	}

	found := map[string]certs.Expiry{}
	for _, path := range paths {
		// An unreadable file has already failed the start, so an error means that none is configured.
		if text, err := inputs.ReadSettings(path); err == nil {
			found[path] = certs.TrustExpiry(text)
		}
	}
	return found
}

// ofLinks reads the client configs of the cluster's links, as each new connection of a link does.
func (e *fileExpiries) ofLinks() map[string]certs.Expiry {
	core := e.n.core.Load()
	if core == nil || e.n.cfg.LinksDir == "" {
		return nil
	}

	return e.links.get(e.n.clock, linkExpiryAge, func() map[string]certs.Expiry {
		found := map[string]certs.Expiry{}
		for name := range core.metadata.Image().Links {
			path := dial.File(e.n.cfg.LinksDir, name)
			found[path] = dial.Expiry(path)
		}
		return found
	})
}

// Describe implements prometheus.Collector.
func (e *fileExpiries) Describe(to chan<- *prometheus.Desc) { to <- fileExpiryDesc }

// Collect implements prometheus.Collector.
func (e *fileExpiries) Collect(to chan<- prometheus.Metric) {
	all := maps.Clone(e.fixed)
	maps.Copy(all, e.ofLinks())
	for _, s := range e.n.certs.stores {
		for path, first := range s.Current().Trusted {
			all[path] = certs.Earlier(all[path], first) // Another user of the file may not have reloaded it.
		}
	}

	for path, first := range all {
		if !first.At.IsZero() {
			label := strings.ToValidUTF8(path, "?")
			to <- prometheus.MustNewConstMetric(fileExpiryDesc, prometheus.GaugeValue, float64(first.At.Unix()), label)
		}
	}
}

// certificateTimes returns the function for expiry.Config.Own.
func (n *Node) certificateTimes() func() expiry.Times {
	stores := map[string]*certs.Store{}
	if s := n.certs.stores[n.cfg.CertsDir]; s != nil {
		stores[expiry.OtherPorts] = s
	}
	for _, l := range n.cfg.Listeners() {
		if l.Protocol.TLS() {
			stores[l.Name] = n.certs.stores[l.CertsDir]
		}
	}

	return func() expiry.Times {
		times := expiry.Times{}
		for listener, s := range stores {
			times[listener] = s.Current().Chain.At
		}
		return times
	}
}

// openExpiry creates the monitor for the certificates of all nodes. It stays idle without CoreConfig.CertificateTimes.
func (c *Core) openExpiry() {
	c.expiry = expiry.New(expiry.Config{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, Peers: c.env.Peers, Metadata: c.metadata,
		Own: c.env.CertificateTimes, OnAvoided: c.balancer.ExpiredCertificate,
	})
}

func (c *Core) registerExpiry(reg prometheus.Registerer) {
	expired := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, e := range c.expiry.Expired() {
			emit([]string{strconv.Itoa(int(e.Node)), e.Listener}, 1)
		}
	}}
	expired.add(prometheus.GaugeValue, "certificate_expired",
		"1 for each node of the cluster whose certificate has expired. The listener is empty for the peer and HTTP ports.",
		"expired_node", "listener")
	reg.MustRegister(expired)
}

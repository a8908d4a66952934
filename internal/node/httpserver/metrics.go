package httpserver

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/chronik-go/chronik/internal/base/pseudonyms"
)

// names returns which clients see the names of topics and groups.
func (cfg *Config) names() Access {
	if cfg.Names == Everyone {
		return cfg.Metrics
	}
	return cfg.Names
}

// metrics returns the handler of /metrics.
func (g *guard) metrics(cfg *Config) http.Handler {
	options := promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second}
	named := promhttp.HandlerFor(cfg.Gatherer, options)
	nameless := promhttp.HandlerFor(pseudonyms.Gatherer(cfg.Gatherer, cfg.Secret), options)

	return g.byToken(cfg.MetricsTokenFile, named, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next := named
		needsNoCredentials := cfg.Metrics == Everyone || cfg.Metrics.local() && isLocal(r)
		if needsNoCredentials && !g.admits(cfg.names(), r) {
			next = nameless
		}
		g.only(cfg.Metrics, next).ServeHTTP(w, r)
	}))
}

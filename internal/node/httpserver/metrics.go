package httpserver

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// NameLabels are the labels whose values the cluster's users choose.
var NameLabels = []string{"topic", "group", "prefix", "owner", "description", "link"}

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
	nameless := promhttp.HandlerFor(withPseudonyms(cfg.Gatherer, cfg.Secret), options)

	return g.byToken(cfg.MetricsTokenFile, named, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next := named
		needsNoCredentials := cfg.Metrics == Everyone || cfg.Metrics.local() && isLocal(r)
		if needsNoCredentials && !g.admits(cfg.names(), r) {
			next = nameless
		}
		g.only(cfg.Metrics, next).ServeHTTP(w, r)
	}))
}

// withPseudonyms replaces the values of NameLabels. A name has the same pseudonym wherever the secret is the same, so
// alerts can still follow a series, add it up over the nodes, and join it with others.
func withPseudonyms(all prometheus.Gatherer, secret func() string) prometheus.GathererFunc {
	return func() ([]*dto.MetricFamily, error) {
		families, err := all.Gather()

		mac := hmac.New(sha256.New, []byte(secret()))
		for _, family := range families {
			for _, m := range family.Metric {
				m.Label = slices.Clone(m.Label) // The collector may use its slice again.
				for i, label := range m.Label {
					if label.GetValue() == "" || !slices.Contains(NameLabels, label.GetName()) {
						continue
					}

					mac.Reset()
					mac.Write([]byte(label.GetValue()))
					m.Label[i] = &dto.LabelPair{Name: label.Name, Value: new(fmt.Sprintf("hidden-%.8x", mac.Sum(nil)))}
				}
			}
		}
		return families, err
	}
}

// Package pseudonyms hides the names in metrics from those who have no credentials.
package pseudonyms

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Labels are the labels whose values the cluster's users choose.
var Labels = []string{"topic", "group", "prefix", "owner", "description", "link", "table", "user"}

// Gatherer replaces the values of Labels. A name has the same pseudonym wherever the secret is the same, so
// alerts can still follow a series, add it up over the nodes, and join it with others.
func Gatherer(all prometheus.Gatherer, secret func() string) prometheus.GathererFunc {
	return func() ([]*dto.MetricFamily, error) {
		families, err := all.Gather()

		mac := hmac.New(sha256.New, []byte(secret()))
		for _, family := range families {
			for _, m := range family.Metric {
				m.Label = slices.Clone(m.Label) // The collector may use its slice again.
				for i, label := range m.Label {
					if label.GetValue() == "" || !slices.Contains(Labels, label.GetName()) {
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

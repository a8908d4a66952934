package monitoring

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/test/support/harness"
)

// prometheus is a running Prometheus that reads the metrics of all servers every second.
type prometheus struct{ *harness.Prometheus }

// startPrometheus starts it with the alert rules, and with jobs: the addresses of each job's
// servers.
func startPrometheus(t *testing.T, dir, rules string, jobs map[string][]string) *prometheus {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "alerts.yml"), []byte(rules), 0o644); err != nil {
		t.Fatal(err)
	}
	config := "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\nrule_files: [alerts.yml]\nscrape_configs:\n"
	for job, servers := range jobs {
		config += fmt.Sprintf("  - {job_name: %s, static_configs: [{targets: ['%s']}]}\n", job, strings.Join(servers, "', '"))
	}
	return &prometheus{harness.StartPrometheus(t, dir, config)}
}

// query returns how many series a query has.
func (p *prometheus) query(ctx context.Context, expr string) (series int, err error) {
	samples, err := p.Query(ctx, expr)
	return len(samples), err
}

// alerts returns the names of the alerts that are firing, or would be after a while.
func (p *prometheus) alerts(ctx context.Context) (firing, pending []string, err error) {
	var data struct {
		Alerts []struct {
			State  string
			Labels map[string]string
		}
	}
	if err := p.Get(ctx, "alerts", &data); err != nil {
		return nil, nil, err
	}
	for _, a := range data.Alerts {
		if a.State == "firing" {
			firing = append(firing, a.Labels["alertname"])
		} else {
			pending = append(pending, a.Labels["alertname"])
		}
	}
	slices.Sort(firing)
	slices.Sort(pending)
	return slices.Compact(firing), slices.Compact(pending), nil
}

// quickRules returns the alert rules with times that a test can wait for. A rule that waits at all
// waits for five evaluations, so that an answer that is late once does no harm.
func quickRules(t *testing.T) string {
	t.Helper()
	rules := regexp.MustCompile(`(?m)^( +for:) [0-9]+[mh]$`).ReplaceAllString(read(t, folder+"alerts.yml"), "$1 5s")
	for _, r := range [][2]string{
		{"chronik_transactions_oldest_seconds > 900", "chronik_transactions_oldest_seconds > 3"},
		{"(chronik_group_lag_seconds) > 900", "(chronik_group_lag_seconds) > 3"},
		{"(chronik_group_lag_records[15m])) > 0", "(chronik_group_lag_records[15m])) > 1"},   // Other faults leave single records.
		{"(chronik_share_stalled_seconds) > 900", "(chronik_share_stalled_seconds) > 86400"}, // The test's share group has no workers.
		{"> 5 * (sum by (job) (chronik_partitions_led) + 1)", "> 0.5 * (sum by (job) (chronik_partitions_led) + 1)"},
	} {
		if strings.Count(rules, r[0]) != 1 {
			t.Fatalf("the rules have %q no more", r[0])
		}
		rules = strings.Replace(rules, r[0], r[1], 1)
	}
	return rules
}

package node

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/docpage"
)

const (
	docsPage     = "docs/metrics.md"
	docsTemplate = "testdata/metrics.md"
)

// sections are the tables of the page. A metric is in the first one that has the longest beginning
// of its name.
var sections = map[string][]string{
	"Cluster":      {"build_", "node_", "clock_", "metadata_", "leaderships_", "raft_", "standstill_", "replicas_", "partitions"},
	"Topics":       {"topic_", "policy_"},
	"Groups":       {"group_", "groups_", "share_"},
	"Transactions": {"transactions_"},
	"Budgets":      {"budget_", "limit_"},
	"Producers":    {"producers"},
	"Requests":     {"broker_", "http_", "user_"},
	"Connections":  {"server_", "peer_", "admin_", "certificate_", "oauth_"},
	"Disk":         {"disk_", "io_", "log_"},
	"Moves":        {"replication_throttled_"},
	"Integrity":    {"scrub_", "damage", "diverge"},
	"Compaction":   {"log_cleaner_"},
	"Bucket":       {"remote_", "backup_"},
	"Links":        {"link_"},
}

// metric is what the code says of a metric.
type metric struct{ name, labels, help string }

var described = regexp.MustCompile(`^Desc\{fqName: "(.*?)", help: (".*"), constLabels: \{(.*?)\}, variableLabels: \{(.*?)\}\}$`)

// allMetrics starts a node that has everything that can be measured, and returns its metrics by
// name.
func allMetrics(t *testing.T) map[string]metric {
	t.Helper()
	ca := certstest.New(t, "ca")
	nodes := newTestCluster(t, 1, func(c *config.Node) {
		c.CertsDir, c.AdminAddr = ca.Dir(c.NodeID), "127.0.0.1:0"
		c.KafkaAddr = "127.0.0.1:0"
		c.HTTP.Addr = "127.0.0.1:0"
	})
	startAll(nodes)
	defer stopAll(nodes)
	all := map[string]metric{}
	descs := make(chan *prometheus.Desc)
	go func() {
		nodes[0].reg.Describe(descs)
		close(descs)
	}()
	label := regexp.MustCompile(`(\w+)="`)
	for d := range descs {
		m := described.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("what is this: %s", d)
		}
		if !strings.HasPrefix(m[1], "chronik_") {
			continue // the usual ones of Go and of the process
		}
		var help string
		if _, err := fmt.Sscanf(m[2], "%q", &help); err != nil {
			t.Fatalf("%s: %v", d, err)
		}
		var labels []string
		for _, l := range label.FindAllStringSubmatch(m[3], -1) {
			labels = append(labels, l[1])
		}
		if m[4] != "" {
			labels = append(labels, strings.Split(m[4], ",")...)
		}
		slices.Sort(labels)
		all[m[1]] = metric{m[1], strings.Join(labels, ", "), help}
	}
	return all
}

// metricTables returns the tables of the page.
func metricTables(t *testing.T, all map[string]metric) map[string]string {
	t.Helper()
	tables := map[string]string{}
	for title := range sections {
		tables[title] = "| metric | meaning |\n|---|---|\n"
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m := all[name]
		section, best := "", 0
		for title, beginnings := range sections {
			for _, b := range beginnings {
				if strings.HasPrefix(name, "chronik_"+b) && len(b) > best {
					section, best = title, len(b)
				}
			}
		}
		if section == "" {
			t.Fatalf("no section of %s takes %s: add it to sections", docsPage, name)
		}
		if !strings.HasSuffix(m.help, ".") {
			t.Errorf("%s: the help is no sentence: %q", name, m.help)
		}
		if m.labels != "" {
			name += "{" + m.labels + "}"
		}
		tables[section] += fmt.Sprintf("| `%s` | %s |\n", name, strings.ReplaceAll(m.help, "|", "\\|"))
	}
	return tables
}

// TestDocs fails when docs/metrics.md differs from what the code says of its metrics. With
// CHRONIK_WRITE_DOCS it writes the page.
func TestDocs(t *testing.T) {
	tables := metricTables(t, allMetrics(t))
	tables["Command"] = docpage.Command
	page, err := template.ParseFiles(docsTemplate)
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	if err := page.Option("missingkey=error").Execute(&want, tables); err != nil {
		t.Fatal(err)
	}
	docpage.Check(t, docsPage, want.String())
}

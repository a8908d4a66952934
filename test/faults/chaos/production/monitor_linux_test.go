package production

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

const prometheusConfig = `
global: {scrape_interval: 10s, scrape_timeout: 5s, evaluation_interval: 10s}
rule_files: [%q]
scrape_configs:
  - job_name: chronik
    scheme: https
    tls_config: {ca_file: ca/ca.crt}
    authorization: {credentials_file: metrics.token}
    file_sd_configs: [{files: [targets/nodes.json]}]
`

// monitor is a Prometheus with the unchanged alerting rules.
type monitor struct {
	*cluster
	prometheus *harness.Prometheus

	// These describe the one outage for which an operator should be paged.
	lost                   []string // admin addresses
	outageBegan, outageEnd time.Time
}

func startMonitor(c *cluster) *monitor {
	rules, err := harness.InModule("deploy/monitoring/alerts.yml")
	harness.Check(c.t, err)
	harness.Check(c.t, os.Mkdir(c.path("targets"), 0o755))

	m := &monitor{cluster: c}
	m.updateTargets()
	m.prometheus = harness.StartPrometheus(c.t, c.dir, fmt.Sprintf(prometheusConfig, rules))
	return m
}

// updateTargets has Prometheus scrape the cluster's present machines.
func (m *monitor) updateTargets() {
	targets, err := json.Marshal([]map[string][]string{{"targets": adminAddrs(m.machines)}})
	harness.Check(m.t, err)
	harness.Check(m.t, os.WriteFile(m.path("targets/nodes.json"), targets, 0o644))
}

func adminAddrs(machines []*machine) (addrs []string) {
	for _, m := range machines {
		addrs = append(addrs, m.Admin)
	}
	return addrs
}

func (m *monitor) query(expr string) []harness.Sample {
	m.t.Helper()
	samples, err := m.prometheus.Query(m.t.Context(), expr)
	harness.Check(m.t, err)
	return samples
}

// value returns the result of a query that has exactly one series.
func (m *monitor) value(expr string) float64 {
	m.t.Helper()
	samples := m.query(expr)
	if len(samples) != 1 {
		m.t.Fatalf("%s has the results %v", expr, samples)
	}
	return samples[0].Value
}

// awaitAlert waits until an alert fires for so many series.
func (m *monitor) awaitAlert(name string, series int) {
	m.t.Helper()
	m.await(func() error {
		firing := m.query(fmt.Sprintf(`ALERTS{alertstate="firing", alertname=%q}`, name))
		if len(firing) != series {
			return fmt.Errorf("%s fires for %v, want %d series", name, firing, series)
		}
		return nil
	})
}

func (m *monitor) beginOutage(lost []*machine) {
	m.lost = adminAddrs(lost)
	m.outageBegan = time.Now()
}

func (m *monitor) endOutage() {
	m.awaitAlert("ChronikNodeDown", 0)
	m.awaitAlert("ChronikPartitionsUnderReplicated", 0)
	m.outageEnd = time.Now()
}

// checkAlerts lists all alerts that have fired. A critical one pages an operator, and is right only for the outage.
func (m *monitor) checkAlerts(began time.Time) {
	m.checkAlertsBetween("before the outage", began, m.outageBegan, nil)
	m.checkAlertsBetween("during the outage", m.outageBegan, m.outageEnd, m.lost)
	m.checkAlertsBetween("after the outage", m.outageEnd, time.Now(), nil)
}

// checkAlertsBetween checks one period. lost has the admin addresses of the nodes that were lost in it.
func (m *monitor) checkAlertsBetween(period string, from, to time.Time, lost []string) {
	fired := m.query(fmt.Sprintf(`max_over_time(ALERTS{alertstate="firing"}[%.0fs] @ %d)`, to.Sub(from).Seconds(), to.Unix()))

	series := map[string]int{}
	for _, alert := range fired {
		name := alert.Labels["alertname"]
		series[name]++

		lostNode := name == "ChronikNodeDown" && slices.Contains(lost, alert.Labels["instance"])
		if alert.Labels["severity"] == "critical" && !lostNode {
			m.t.Errorf("an operator was paged without reason %s: %v", period, alert.Labels)
		}
		if group := alert.Labels["group"]; group != "" && !strings.HasPrefix(group, careless) {
			m.t.Errorf("an alert names a well-behaved group %s: %v", period, alert.Labels)
		}
	}
	m.t.Logf("alerts %s, with the numbers of their series: %v", period, series)
}

// resources are what must level off. growth is the most that each may grow to from the first measurement to the last, as
// a factor. Caches still fill in that time, and the careless client leaves state behind.
var resources = []struct {
	name   string
	expr   string // for a node; empty for the disk, whose metrics include the file system's reserve
	growth float64
}{
	{"memory in MB", "process_resident_memory_bytes / 1e6", 1.5},
	{"goroutines", "go_goroutines", 1.2},
	{"file descriptors", "process_open_fds", 1.2},
	{"disk usage in MB", "", 1.2},
}

// measureUsage returns the average node's use of each of the resources.
func (p *profile) measureUsage() (usage []float64) {
	for _, r := range resources {
		if r.expr == "" {
			usage = append(usage, p.diskUsage()/1e6)
		} else {
			usage = append(usage, p.monitor.value(fmt.Sprintf("avg_over_time(avg(%s)[2m:10s])", r.expr)))
		}
	}
	return usage
}

// diskUsage returns the bytes on the average node's volume, between two nightly jobs.
func (p *profile) diskUsage() float64 {
	p.nightlyJob <- struct{}{}
	defer func() { <-p.nightlyJob }()

	var total float64
	for _, m := range p.machines {
		var fs syscall.Statfs_t
		harness.Check(p.t, syscall.Statfs(m.Dir, &fs))
		total += float64(fs.Blocks-fs.Bfree) * float64(fs.Bsize)
	}
	return total / float64(len(p.machines))
}

// checkUsageLevelsOff lets the load run to its end. In the last sixth of the run, no resource may grow by over a tenth.
func (p *profile) checkUsageLevelsOff(early []float64) {
	// A measurement averages two minutes, in which the nodes must already have the drained nodes' replicas.
	lastSixth := p.length / 6
	p.hold(max(p.length-lastSixth-time.Since(p.began), p.length/20))
	late := p.measureUsage()
	p.hold(lastSixth)
	last := p.measureUsage()

	for i, r := range resources {
		p.t.Logf("%s per node: %.0f early, %.0f late, %.0f at the end", r.name, early[i], late[i], last[i])

		grows := last[i] > 1.1*late[i] || last[i] > r.growth*early[i]
		if grows && p.full() {
			p.t.Errorf("%s has not levelled off", r.name)
		}
	}

	peak := p.monitor.value("max(max_over_time(process_resident_memory_bytes[1d]))")
	p.t.Logf("the most memory of any node: %.0f MB", peak/1e6)
	if peak > memoryLimit {
		p.t.Error("a node has exceeded its memory limit")
	}
}

package monitoring

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const folder = "../../../deploy/monitoring/"

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// panel is a panel of the dashboard, with its queries.
type panel struct {
	Title   string
	Targets []struct{ Expr string }
}

func dashboard(t *testing.T) []panel {
	t.Helper()
	var d struct{ Panels []panel }
	if err := json.Unmarshal([]byte(read(t, folder+"dashboard.json")), &d); err != nil {
		t.Fatal(err)
	}
	return d.Panels
}

// alerts returns the names of all alerts.
func alerts(t *testing.T) (names []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`(?m)^ +- alert: (\w+)$`).FindAllStringSubmatch(read(t, folder+"alerts.yml"), -1) {
		names = append(names, m[1])
	}
	if len(names) == 0 {
		t.Fatal("there are no alerts")
	}
	return names
}

// Rules and dashboard use only metrics that docs/metrics.md has, which a test of internal/node
// compares with the code, and those of the table writer in docs/tables.md.
func TestNamedMetricsExist(t *testing.T) {
	known := map[string]bool{}
	pages := read(t, "../../../docs/metrics.md") + read(t, "../../../docs/tables.md")
	for _, m := range regexp.MustCompile("(?m)^\\| `(chronik_\\w+)[`{]").FindAllStringSubmatch(pages, -1) {
		known[m[1]] = true
	}
	name := regexp.MustCompile(`chronik_\w+`)
	used := name.FindAllString(read(t, folder+"alerts.yml"), -1)
	used = append(used, name.FindAllString(read(t, folder+"alerts_test.yml"), -1)...)
	for _, p := range dashboard(t) {
		for _, q := range p.Targets {
			used = append(used, name.FindAllString(q.Expr, -1)...)
		}
	}
	if len(used) < 30 || len(known) < 30 {
		t.Fatalf("%d uses of %d metrics", len(used), len(known))
	}
	for _, m := range used {
		if !known[m] && !known[strings.TrimSuffix(m, "_bucket")] {
			t.Errorf("no metric is called %s", m)
		}
	}
}

// Each alert links to a heading of docs/troubleshooting.md with its name, and has a fault: a real
// one, or one in alerts_test.yml.
func TestEachAlertHasHelpAndAFault(t *testing.T) {
	rules, page, told := read(t, folder+"alerts.yml"), read(t, "../../../docs/troubleshooting.md"), read(t, folder+"alerts_test.yml")
	for _, name := range alerts(t) {
		if !strings.Contains(page, "\n### "+name+"\n") {
			t.Errorf("docs/troubleshooting.md has no heading %s", name)
		}
		if !strings.Contains(rules, "/docs/troubleshooting.md#"+strings.ToLower(name)+"\n") {
			t.Errorf("%s has no link to its heading", name)
		}
		real := slices.ContainsFunc(faults, func(f fault) bool { return slices.Contains(f.fires, name) })
		if !real && !strings.Contains(told, `alertname="`+name+`"`) {
			t.Errorf("nothing tests that %s fires", name)
		}
	}
}

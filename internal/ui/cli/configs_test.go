package cli

import (
	"encoding/json"
	"strings"
	"testing"
)

// configs returns the values that chronik config show prints.
func configs(t *testing.T, args ...string) map[string]string {
	t.Helper()
	var rows []struct{ Name, Value, Source string }
	if err := json.Unmarshal([]byte(must(t, "", append([]string{"config", "show", "-o", "json"}, args...)...)), &rows); err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, r := range rows {
		out[r.Name] = r.Value
	}
	return out
}

func TestConfigsOfBrokersAndGroups(t *testing.T) {
	beside(t)
	single(t)
	if got := configs(t, "broker:1"); got["node.id"] != "1" || got["group.initial.rebalance.delay.ms"] != "0" || got["log.retention.ms"] != "" {
		t.Errorf("what the broker was started with: %v", got)
	}
	if got := configs(t, "broker:1", "--all"); got["leader.replication.throttled.rate"] != "9223372036854775807" {
		t.Errorf("--all lacks the throttle that is not set: %v", got)
	}
	must(t, "", "config", "alter", "brokers", "--set", "log.retention.ms=3d", "--set", "log.scrub.bytes.per.second=16MiB")
	must(t, "", "config", "alter", "broker:1", "--set", "log.retention.ms=1d")
	if got := configs(t, "brokers"); len(got) != 2 || got["log.retention.ms"] != "259200000" || got["log.scrub.bytes.per.second"] != "16777216" {
		t.Errorf("set for all brokers: %v", got)
	}
	if got := configs(t, "broker:1", "log.retention.ms", "log.segment.bytes"); len(got) != 2 ||
		got["log.retention.ms"] != "86400000" || got["log.segment.bytes"] != "1073741824" {
		t.Errorf("two of the broker's: %v", got)
	}
	must(t, "", "config", "alter", "broker:1", "--unset", "log.retention.ms", "--dry-run")
	must(t, "", "config", "alter", "brokers", "--unset", "log.scrub.bytes.per.second", "--execute")
	if got := configs(t, "brokers"); len(got) != 1 {
		t.Errorf("after --unset: %v", got)
	}
	must(t, "", "topic", "create", "t", "-p", "1")
	// A shorter retention of all brokers deletes records of topics without their own:
	// --execute=false shows it.
	code, out, errs := chronik(t, "", "config", "alter", "brokers", "--set", "log.retention.ms=1h", "--execute=false")
	if code != 1 || !strings.Contains(errs, "nothing was changed") ||
		strings.Join(strings.Fields(out), " ") != "CONFIG FROM TO DELETES log.retention.ms 3d 1h records" {
		t.Errorf("code %d, %s%s", code, out, errs)
	}

	must(t, "", "config", "alter", "group:readers", "--set", "consumer.heartbeat.interval.ms=6s")
	if got := configs(t, "group:readers"); len(got) != 2 || got["consumer.heartbeat.interval.ms"] != "6000" || got["consumer.session.timeout.ms"] != "1800000" {
		t.Errorf("set on a group, and for it on the broker: %v", got)
	}
	if got := configs(t, "group:readers", "--all"); got["consumer.session.timeout.ms"] != "1800000" {
		t.Errorf("all of a group: %v", got)
	}
	for want, args := range map[string][]string{
		"there is no broker 7, or it is down: the brokers are 1": {"show", "broker:7"},
		"the brokers are 1":                    {"alter", "broker:7", "--set", "log.retention.ms=1h"},
		"is not a broker's id":                 {"show", "broker:one"},
		"WHAT is broker:ID":                    {"show", "readers"},
		"chronik topic alter":                  {"alter", "topic:t", "--set", "retention.ms=1"},
		`there is no config "log.retenton.ms"`: {"show", "broker:1", "log.retenton.ms"},
		"nothing to change":                    {"alter", "brokers"},
		"INVALID_REQUEST: Cannot update these": {"alter", "broker:1", "--set", "node.id=2"},
		"must be in the range 45000 to 60000":  {"alter", "group:readers", "--set", "consumer.session.timeout.ms=1h"},
	} {
		if code, _, errs := chronik(t, "", append([]string{"config"}, args...)...); code != 1 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %s does not say %q", args, code, errs, want)
		}
	}
}

func TestLagOfAllGroups(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "a", "b", "-p", "1")
	must(t, "1\n2\n3\n", "produce", "a")
	must(t, "1\n2\n", "produce", "b")
	if out := must(t, "", "group", "lag"); strings.Count(out, "\n") != 1 {
		t.Errorf("without groups:\n%s", out)
	}
	for group, topics := range map[string][]string{"x": {"a"}, "y": {"a", "b"}} {
		must(t, "", "group", "seek", group, "--execute", "--to", "+1", "--topic", strings.Join(topics, ","))
	}
	lines := strings.Split(must(t, "", "group", "lag"), "\n")
	for i, want := range []string{"GROUP STATE MEMBERS TOPIC PARTITIONS LAG", "x Empty 0 a 1 2", "y Empty 0 a 1 2", "y Empty 0 b 1 1", ""} {
		if got := strings.Join(strings.Fields(lines[i]), " "); got != want {
			t.Errorf("line %d: %s, want %s", i, got, want)
		}
	}
	var rows []struct {
		Group string
		Lag   int64
	}
	if err := json.Unmarshal([]byte(must(t, "", "group", "lag", "y", "-o", "json")), &rows); err != nil || len(rows) != 1 || rows[0].Lag != 3 {
		t.Errorf("%v, %v", rows, err)
	}
	// A group that does not exist is an error, and does not hide the others.
	if code, out, errs := chronik(t, "", "group", "lag", "x", "none"); code != 1 || !strings.Contains(out, "x ") ||
		!strings.Contains(errs, "none: GROUP_ID_NOT_FOUND") {
		t.Errorf("code %d, %s%s", code, out, errs)
	}
}

func TestInternalConfigsAreShownButNeitherExportedNorPruned(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "internal.segment.bytes=4096")
	must(t, "", "config", "alter", "group:app", "--set", "streams.num.warmup.replicas=5")
	if got := configs(t, "group:app"); got["streams.num.warmup.replicas"] != "5" {
		t.Errorf("set on a group: %v", got)
	}

	applied(t, must(t, "", "export"), "--check --prune", 0, "matches")
}

func TestUnsettingAnUnknownConfigSucceedsWithANote(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	for _, command := range []string{"topic alter t", "config alter brokers", "config alter broker:1", "config alter group:app"} {
		answers(t, command+" --unset retention.m", 0, "retention.m is not a known config")
	}
}

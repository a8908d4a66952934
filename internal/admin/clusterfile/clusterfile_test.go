package clusterfile

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

type values = map[string]string

func parse(text string) (*File, error) {
	return Parse([]Source{{"f", []byte(text)}}, Secrets{
		Getenv:   func(name string) string { return values{"PW": "hunter2"}[name] },
		ReadFile: func(path string) (string, error) { return "", fmt.Errorf("%s: %w", path, os.ErrNotExist) },
	})
}

func reading(name string, pattern auth.Pattern) auth.ACL {
	return auth.ACL{Resource: auth.Resource{Type: auth.Topic, Name: name, Pattern: pattern},
		Principal: "User:ann", Host: "*", Operation: auth.Read, Permission: auth.Allow}
}

func sample() *State {
	cluster := values{"log.retention.ms": "864000000", config.AuthorizerMode: "enforce", "leader.replication.throttled.rate": "5"}
	return &State{
		cluster:  cluster,
		defaults: config.Layers{Cluster: cluster},
		topics: map[string]topicState{
			"plain":    {partitions: 2, replicas: 2, configs: values{}},
			"long":     {partitions: 1, replicas: 3, configs: values{"retention.ms": "2592000000"}},
			"table":    {partitions: 1, replicas: 3, configs: values{"cleanup.policy": "compact"}},
			"_schemas": {partitions: 1, replicas: 3, configs: values{}, own: true},
		},
		users:  map[string]client.PasswordMatch{},
		groups: map[string]values{},
	}
}

// differences returns each change with the flag that it needs, or else the error.
func differences(text string, s *State, prune bool) string {
	f, err := parse(text)
	if err != nil {
		return err.Error()
	}
	plan, err := Diff(f, s, Options{Prune: prune, All: prune})
	if err != nil {
		return err.Error()
	}
	var lines []string
	for _, c := range plan.Changes() {
		lines = append(lines, strings.Join(strings.Fields(fmt.Sprintln(c.Action, c.subject(), c.Detail, c.Needs)), " "))
	}
	return strings.Join(lines, "; ")
}

func TestMistakesAreNamedWithTheirLines(t *testing.T) {
	for text, want := range (values{
		"# nothing":                          "f is empty",
		"\ntopic:\n- name: a":                `f:2: unknown key "topic"`,
		"topics:\n\t- name: a":               "f:2: invalid YAML",
		"topics: []\ntopics: []":             "f:2: invalid YAML",
		"topics:\n  a: {}":                   "f:2: expected a list",
		"topics:\n- a":                       "f:2: expected lines",
		"topics:\n-":                         "f:2: the topic needs a name",
		"topics:\n- &a {<<: *a}":             "f:2: invalid YAML",
		"topics:\n- name: a b":               "f:2: \"a b\" is not a valid topic name",
		"topics:\n- name: a\n- name: a":      "f:3: topic a is defined already, at f:2",
		"topics:\n- name: a.b\n- name: a_b":  "f:3: a topic that differs",
		"topics:\n- name: _schemas":          "f:2: _schemas is an internal",
		"users:\n- name: new":                "f:2: the user new does not exist",
		"acls:\n- {principal: a, topic: t}":  "f:2: an ACL needs",
		"quotas:\n- {ip: 10.0.0.1, user: a}": "f:2: a quota is for",

		"topics:\n  - name: a\n  - name: b\n   replicas: 3\n\n": "f:4: invalid YAML",
		"topics:\n- name: a\n  partitions: 0":                   `f:3: "0" is not a number`,
		"topics:\n- {name: plain, partitions: 1}":               "f:2: the topic plain can't lose partitions",
		"topics:\n- name: a\n  configs:\n    retention.sm: 1":   "f:4: Unknown topic config",
		"topics:\n- name: a\n  configs:\n    retention.ms:":     "f:4: retention.ms has no value",
		"cluster:\n  configs:\n    log.dirs: /x":                "f:3: log.dirs can't be changed",
		"users:\n- name: a\n  password: hunter2":                "f:3: a password does not belong",
		"users:\n- name: a\n  password: {env: NONE}":            "f:3: the variable NONE",
		"users:\n- name: a\n  password: {file: none}":           "f:3: none: file does not exist",
		"acls:\n- principal: a\n  topic: t\n  allow: [consume]": `f:4: "consume" is not a valid operation`,
		"quotas:\n- user: a\n  limits: {connections: 1}":        `f:3: unknown key "connections"`,
	}) {
		if got := differences(text, sample(), false); !strings.HasPrefix(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q:\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestChangesOfTopicsAndTheirRisks(t *testing.T) {
	for _, c := range []struct {
		file  string
		prune bool
		want  string
	}{
		{"topics: []", true, ""},
		{"topics: [{name: long}]", false, ""},
		{"x-a: &a {retention.ms: 2.592e+09}\ntopics: [{name: long, configs: {<<: *a}}]", true, ""},
		{"topics: [{name: 007}]\n---\ntopics: [{name: no}]", false, "add topic 007; add topic no"},
		{"topics: [{name: long}]", true, "change topic long retention.ms 30d -> (default) allow-data-loss"},
		{"topics: [{name: long, configs: {retention.ms: -1}}]", false, "change topic long retention.ms 30d -> -1"},
		{"topics: [{name: plain, configs: {retention.ms: 8d}}]", false, "change topic plain retention.ms (default) -> 8d allow-data-loss"},
		{"topics: [{name: plain, configs: {retention.bytes: 1GiB}}]", false, "change topic plain retention.bytes (default) -> 1GiB allow-data-loss"},
		{"topics: [{name: table, configs: {retention.ms: 1d}}]", false, "change topic table retention.ms (default) -> 1d"},
		{"topics: [{name: table}]", true, "change topic table cleanup.policy compact -> (default) allow-data-loss"},
		{"topics: [{name: plain, partitions: 3, replicas: 3}]", false,
			"change topic plain partitions 2 -> 3 allow-moving-keys; change topic plain replicas 2 -> 3"},
		{"topics: [{name: plain, replicas: 1}]", false, "change topic plain replicas 2 -> 1 allow-data-loss"},
		{"cluster: {}", true, "change cluster log.retention.ms 10d -> (default) allow-data-loss"},
		// In these two, the other order would delete records between the changes.
		{"cluster: {configs: {log.retention.ms: 1d}}\ntopics: [{name: plain, configs: {retention.ms: 10d}}]", false,
			"change topic plain retention.ms (default) -> 10d; change cluster log.retention.ms 10d -> 1d"},
		{"cluster: {configs: {log.retention.ms: 30d}}\ntopics: [{name: long}]", true,
			"change cluster log.retention.ms 10d -> 30d; change topic long retention.ms 30d -> (default)"},
	} {
		if got := differences(c.file, sample(), c.prune); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.file, got, c.want)
		}
	}
}

func TestALowerDefaultCountsForTopicsThatTheUserCannotSee(t *testing.T) {
	for hidden, risky := range []bool{false, true} {
		got := differences("cluster: {configs: {log.retention.ms: 1d}}", &State{hidden: hidden}, false)
		if strings.HasSuffix(got, string(LosesData)) != risky {
			t.Errorf("with %d hidden topics: %s", hidden, got)
		}
	}
}

func TestPruningSparesAdministratorsAndComesLast(t *testing.T) {
	s := &State{
		users: map[string]client.PasswordMatch{"root": 0, "me": 0, "old": 0}, self: "me", super: map[auth.Principal]bool{"User:root": true},
		acls: []auth.ACL{reading("a", auth.Literal)},
	}
	const file = "users: [{name: new, password: {env: PW}}]\nacls: []\ntopics: [{name: t}]"
	want := "add user new; add topic t"
	if got := differences(file, s, false); got != want {
		t.Errorf("without prune: %s", got)
	}
	if got := differences(file, s, true); got != want+"; remove user old; remove acl "+s.acls[0].String() {
		t.Errorf("with prune: %s", got)
	}
}

func TestAnExportHasNoDifferences(t *testing.T) {
	s := sample()
	s.topics["1e3"] = topicState{partitions: 1, configs: values{
		"flush.ms": "9223372036854775807", "cleanup.policy": "compact, delete", "min.cleanable.dirty.ratio": "1.0E-2",
		"leader.racks": "", "segment.bytes": "1000000000", "retention.ms": " 060000", "write.caching": "TRUE",
	}}
	for _, name := range []string{"*", "a*", "null", "007", "a: b", " x", "#", "a,b", "two\nlines", "ü"} {
		s.acls = append(s.acls, reading(name, auth.Literal), reading(name, auth.Prefixed))
		s.groups[name] = values{"share.auto.offset.reset": "earliest"}
		s.quotas = append(s.quotas, client.Quota{Who: client.Entity{"user": nil, "client-id": &name},
			Limits: map[string]float64{"producer_byte_rate": 1234567, "request_percentage": 0.5}})
	}
	for _, asJSON := range []bool{false, true} {
		var out bytes.Buffer
		if err := s.write(&out, asJSON); err != nil {
			t.Fatal(err)
		}
		if got := differences(out.String(), s, true); got != "" {
			t.Errorf("%s\n%s", got, &out)
		}
	}
}

func TestLinesWithoutTheirLikelyEffectGetANote(t *testing.T) {
	for text, want := range (values{
		"acls: [{principal: '*', deny: read, topic: ['*', a-*]}]": "[]",
		"acls: [{principal: u, deny: read, topic: '*-pii'}]":      "matches no topic",
		"acls: [{principal: u, deny: read, topic: 'a, b'}]":       "matches no topic",
		"acls: [{principal: u*, deny: read, topic: a}]":           "exactly this name",
		"acls: [{principal: 'User: u', deny: read, topic: a}]":    "exactly this name",
		"topics: [{name: a, replicas: 2}]":                        "write replicas: 3",
		"users: [{name: 'User:v'}]":                               "without User:",
		"acls:":                                                   "write acls: []",
	}) {
		if f, err := parse(text); err != nil || !strings.Contains(fmt.Sprint(f.notes), want) {
			t.Errorf("%s: %q, %v", text, f.notes, err)
		}
	}
}

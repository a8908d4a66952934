package upgrade

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// server is one server process that a test starts by hand.
type server struct {
	t      *testing.T
	dir    string // its data directory
	ports  []int  // for Kafka, raft, admin, schemas and HTTP
	values map[string]string
}

var settingLine = regexp.MustCompile(`(?m)^ +--([a-z-]+)( [a-z@:=,.]+)? .*\((CHRONIK_[A-Z_]+)\)( \(default (.*)\))?$`)

// newServer returns a server with a value for every flag in the --help of the previous release: the
// default if there is one.
func newServer(t *testing.T) *server {
	t.Helper()
	ports, err := freeport.Ports(5)
	if err != nil {
		t.Fatal(err)
	}
	s := &server{t: t, dir: filepath.Join(t.TempDir(), "data"), ports: ports, values: map[string]string{}}
	raft := fmt.Sprintf("127.0.0.1:%d", ports[1])
	set := map[string]string{"node-id": "7", "peers": "7@" + raft, "raft-addr": raft, "advertised-raft-addr": raft, "kafka-addr": s.kafka(),
		"advertised-kafka-addr": s.kafka(), "one-address": "true", "admin-addr": fmt.Sprintf("127.0.0.1:%d", ports[2]), "data-dir": s.dir, "rack": "r1",
		"auto-create-topics": "false", "num-partitions": "3", "replication-factor": "1", "memory-limit": "2GiB", "log-format": "json", "log-level": "warn",
		"peer-tls": "off", "certificate-names": "DEFAULT", "metrics-access": "everyone", "console-access": "everyone",
		"audit-log": filepath.Join(t.TempDir(), "audit.log"), "schema-registry-addr": fmt.Sprintf("127.0.0.1:%d", ports[3]),
		"schema-registry-access": "everyone", "remote-url": "file://" + t.TempDir(), "links-dir": t.TempDir(), "take-over": "false",
		"http-addr": fmt.Sprintf("127.0.0.1:%d", ports[4]), "http-access": "everyone", "kafka-env": "false", "trust-local": "true",
		"cluster-name": "shop", "http-cors-origins": "https://shop.example.com",
		"remote-replication-url": "file://" + t.TempDir(), "kerberos-realm": kerberostest.Realm,
		"kerberos-keytab": kerberostest.File(t, kerberostest.Keytab(t, kerberostest.NewKey("kafka/127.0.0.1")))}
	secured := []string{"certs-dir", "client-ca", "peer-names", "bootstrap-user-file", "metrics-token-file"} // need secrets, or close the cluster to this test
	restoring := []string{"restore", "restore-from", "restore-again", "restore-old-access"}                  // need a backup, which features.finish has
	out, err := exec.Command(older.server, "--help").CombinedOutput()
	if err != nil {
		t.Fatalf("--help of the previous release: %v\n%s", err, out)
	}
	for _, m := range settingLine.FindAllStringSubmatch(string(out), -1) {
		flag, otherwise := m[1], m[5]
		if variable := "CHRONIK_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_")); variable != m[3] {
			t.Fatalf("the variable of --%s is %s, expected was %s", flag, m[3], variable)
		}
		value, ok := set[flag]
		if !ok {
			value = otherwise
		}
		switch {
		case flag == "config" || flag == "kafka-config" || slices.Contains(secured, flag) || slices.Contains(restoring, flag): // set by each test, or by none
		case strings.HasPrefix(flag, "oidc-") || flag == "console-url": // sso_test.go has a provider for these
		case value == "":
			t.Errorf("the previous release has the setting --%s, but this test has no value for it", flag)
		default:
			s.values[flag] = value
		}
	}
	if len(s.values) < 25 {
		t.Fatalf("only %d settings found in --help:\n%s", len(s.values), out)
	}
	return s
}

func (s *server) kafka() string { return fmt.Sprintf("127.0.0.1:%d", s.ports[0]) }

// run starts a server, reads its broker configs, and stops it with an interrupt.
func (s *server) run(b *build, flags, variables []string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), bound)
	defer cancel()
	cmd := exec.CommandContext(ctx, b.server, flags...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CHRONIK_") }), variables...)
	said := &strings.Builder{}
	cmd.Stdout, cmd.Stderr = said, said
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.kafka()))
	if err != nil {
		s.t.Fatal(err)
	}
	defer cl.Close()
	configs := map[string]string{}
	for len(configs) == 0 {
		select {
		case err := <-ended:
			return nil, fmt.Errorf("%s ended: %w\n%s", b.name, err, said)
		default:
		}
		all, err := kadm.NewClient(cl).DescribeBrokerConfigs(ctx, 7)
		if err == nil && len(all) == 1 && all[0].Err == nil {
			for _, c := range all[0].Configs {
				if c.Value != nil {
					configs[c.Key] = *c.Value
				}
			}
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%s does not serve (%v)", b.name, err)
		}
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		return nil, err
	}
	if err := <-ended; err != nil {
		return nil, fmt.Errorf("%s did not stop in order: %w\n%s", b.name, err, said)
	}
	return configs, nil
}

// notForFlag finds the broker configs that a server returns, and refuses in --kafka-config.
var notForFlag = regexp.MustCompile(`--kafka-config: "?([\w.]+)"? (?:is set by|has no effect here, so that)`)

// TestSettingsGoOn starts servers with all settings of the previous release and all broker configs
// that its server returns: as flags, as variables and in a file. First a server of that release
// shows that the settings are valid, then one of this build runs on the same data.
func TestSettingsGoOn(t *testing.T) {
	needsRolling(t)
	forms := map[string]func(s *server, kafka map[string]string) (flags, variables []string){
		"flags": func(s *server, kafka map[string]string) (flags, variables []string) {
			for _, name := range sorted(s.values) {
				flags = append(flags, "--"+name+"="+s.values[name])
			}
			for _, name := range sorted(kafka) {
				flags = append(flags, "--kafka-config", name+"="+kafka[name])
			}
			return flags, nil
		},
		"variables": func(s *server, kafka map[string]string) (flags, variables []string) {
			for _, name := range sorted(s.values) {
				variables = append(variables, "CHRONIK_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+s.values[name])
			}
			var pairs []string
			for _, name := range sorted(kafka) {
				pairs = append(pairs, name+"="+kafka[name])
			}
			return nil, append(variables, "CHRONIK_KAFKA_CONFIG="+strings.Join(pairs, ";"))
		},
		"file": func(s *server, kafka map[string]string) (flags, variables []string) {
			var text strings.Builder
			for _, name := range sorted(s.values) {
				fmt.Fprintf(&text, "%s = %q\n", name, s.values[name])
			}
			text.WriteString("\n[kafka-config]\n")
			for _, name := range sorted(kafka) {
				fmt.Fprintf(&text, "%q = %q\n", name, kafka[name])
			}
			path := filepath.Join(s.t.TempDir(), "chronik.toml")
			if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
				s.t.Fatal(err)
			}
			return []string{"--config", path}, nil
		},
	}
	var kafka map[string]string
	for _, form := range sorted(forms) {
		s := newServer(t)
		flags, variables := forms[form](s, kafka)
		before, err := s.run(older, flags, variables)
		if err != nil {
			t.Fatal(err)
		}
		if kafka == nil { // the first time: take all configs except those that have a flag of their own
			kafka = before
			maps.DeleteFunc(kafka, func(name, value string) bool { // those that need an identity provider, or are true of this server only
				return strings.HasPrefix(name, "sasl.") || strings.Contains(value, s.dir) ||
					slices.ContainsFunc(s.ports, func(port int) bool { return strings.Contains(value, fmt.Sprint(port)) })
			})
			var refused error
			for range 3 {
				flags, variables = forms[form](s, kafka)
				if before, refused = s.run(older, flags, variables); refused == nil {
					break
				}
				for _, m := range notForFlag.FindAllStringSubmatch(refused.Error(), -1) {
					delete(kafka, m[1])
				}
			}
			if refused != nil || len(kafka) < 50 {
				t.Fatalf("the previous release accepts only %d of its own broker configs: %v", len(kafka), refused)
			}
		}
		now, err := s.run(newer, flags, variables)
		if err != nil {
			t.Errorf("all settings as %s: %v", form, err)
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(before)) {
			if now[name] != before[name] && name != "node.version" {
				t.Errorf("all settings as %s: %s was %q and is %q", form, name, before[name], now[name])
			}
		}
	}
}

package config

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTildeIsTheHomeDirectoryUnlessTheDataIsThere(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	args := strings.Fields("--config=chronik.toml --audit-log=~/chronik/audit --bootstrap-user-file=~users --kafka-addr=ssl://h:1?certs=~/public")
	for _, data := range []string{"/home/ann/chronik", "~/chronik"} {
		n, _, _ := load(t, args, []string{"CHRONIK_CERTS_DIR=~/certs"}, `data-dir = "~/chronik"`)
		got := []string{n.DataDir, n.AuditLog, n.CertsDir, n.Listeners()[0].CertsDir, n.BootstrapUserFile, loadProperties(t, "log.dirs=~/chronik").DataDir}
		if want := []string{data, data + "/audit", "/home/ann/certs", "/home/ann/public", "~users", data}; !slices.Equal(got, want) {
			t.Errorf("paths %q, want %q", got, want)
		}
		if notes := said(t, n); strings.Contains(notes, "--data-dir") != inHome(data) {
			t.Errorf("with the data in %s it says %q", data, notes)
		}
		if err := os.MkdirAll("~/chronik", 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAVariableInAPathGetsAWarning(t *testing.T) {
	for line, want := range map[string]string{
		`data-dir = "$HOME/chronik"`:               "--data-dir: $HOME is taken",
		`audit-log = "/var/${USER}/audit"`:         "--audit-log: ${USER} is taken",
		`remote-url = "file:///mnt/$(hostname)"`:   "--remote-url: $(hostname) is taken",
		`kafka-addr = "ssl://h:1?certs=$PWD/mine"`: "--kafka-addr: $PWD is taken",
		`data-dir = "/mnt/c$/1$"`:                  "",
		`rack = "$ZONE"`:                           "",
	} {
		n, _, _ := load(t, []string{"--config=chronik.toml"}, nil, line)
		if notes := strings.Join(n.Notes(), "\n"); !strings.Contains(notes, want) || want == "" && notes != "" {
			t.Errorf("%s: it says %q, want %q", line, notes, want)
		}
	}

	t.Chdir(t.TempDir())
	const file = "log.dirs=${DATA}/kafka"
	if err := loadProperties(t, file).Validate(); err == nil || !strings.Contains(err.Error(), "${DATA}") {
		t.Errorf("a new data directory: %v", err)
	}
	if err := os.MkdirAll("${DATA}/kafka", 0o700); err != nil {
		t.Fatal(err)
	}
	n := loadProperties(t, file)
	if notes := said(t, n); n.DataDir != "${DATA}/kafka" || !strings.Contains(notes, "--data-dir: ${DATA} is taken") {
		t.Errorf("with the data in %s it says %q", n.DataDir, notes)
	}
}

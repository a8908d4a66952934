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

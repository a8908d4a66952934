package config

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

// An error keeps what it is while its flags get other names, and what only looks like a flag stays.
func TestRenamed(t *testing.T) {
	cause := errors.Join(fs.ErrPermission, errors.New("--peers: /srv/a--peers and x--peers stay, (--peers) and "+
		"--peers=1 do not; nor does\n--data-dir, but --other-dir does"))
	got := Renamed(cause, func(flag string) string {
		if !IsFlag(flag) {
			return ""
		}
		return strings.ToUpper(flag)
	})
	const want = "permission denied\nPEERS: /srv/a--peers and x--peers stay, (PEERS) and PEERS=1 do not; nor does\nDATA-DIR, but --other-dir does"
	if got.Error() != want || !errors.Is(got, fs.ErrPermission) {
		t.Errorf("%v", got)
	}
	if Renamed(nil, nil) != nil {
		t.Error("no error became one")
	}
}

// A program sets the same things as a command line, and hears of the same problems.
func TestSetIsTheFlag(t *testing.T) {
	n := Default()
	n.Set("rack", "east")
	n.Set("memory-limit", "1GiB")
	if err := n.Validate(); err != nil || n.Rack != "east" || n.Limits.MemoryLimit != 1<<30 {
		t.Errorf("%v: rack %q, %d bytes", err, n.Rack, n.Limits.MemoryLimit)
	}
	n.Set("racks", "east")
	n.Set("idle-timeout", "soon")
	err := n.Validate()
	for _, want := range []string{"--racks: there is no such setting", "--idle-timeout: "} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in: %v", want, err)
		}
	}
	for _, name := range asFlags {
		if flag := ownFlags[name]; KafkaName(flag) != name || !IsFlag(flag) {
			t.Errorf("%s sets --%s, which is set by %q", name, flag, KafkaName(flag))
		}
	}
	if name := KafkaName("data-dir"); name != "" {
		t.Errorf("%s sets --data-dir", name)
	}
}

package wal

import (
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A read has found damage that the next start does not find. The mark must be written although the
// group is corrupt already.
func TestAMarkOutlastsDamageThatOnlyAReadHasFound(t *testing.T) {
	disk := vfs.NewMem(1)
	o, _ := memOptions(disk)
	l, n := mustOpen(t, o), 0
	g, err := l.Create(1, firstState(), ok(t, &n))
	if err != nil {
		t.Fatal(err)
	}
	l.Append(Write{Group: 1, Entries: entries(2, 9, 5, 50), Sync: true, Done: ok(t, &n)})
	drain(l)
	_ = g.entryDamaged("1.wal", 4096, 5, true)
	l.MarkDamaged(1, Damage{Reason: "later"}, ok(t, &n))
	drain(l)

	o.FS = disk.CrashClone(1)
	after := mustOpen(t, o)
	if d := after.Group(1).Damage(); d == nil || *d != *g.Damage() || d.File != "1.wal" {
		t.Errorf("after a power cut the damage is %+v", d)
	}
	if err := after.Close(); err != nil {
		t.Fatal(err)
	}
}

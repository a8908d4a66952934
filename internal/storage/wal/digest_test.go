package wal

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Append expects an entry to go into its group's extent, but the extent ends first. The entry's block must not have
// the checksum that was meant for the extent.
func TestAnEntryThatMissesItsExtentIsChecksummedInFull(t *testing.T) {
	const fileBytes = 50_000
	late := entries(5, 5, 1, fileBytes+1)

	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, allKept(fileBytes))
	l.Append(Write{Group: 1, Entries: entries(2, 4, 1, 10_000), Sync: true})
	drain(l)
	if _, placed := placedAt(g, 4); !placed {
		t.Fatal("the group has no extent")
	}

	asked := false
	l.opt.Checksum = func([]byte) uint32 {
		asked = true
		return 0
	}
	l.Append(Write{Group: 1, Entries: late, Sync: true})
	drain(l)
	if _, placed := placedAt(g, 5); placed || !asked {
		t.Fatalf("the entry is in an extent: %v; it was expected there: %v", placed, asked)
	}

	disk.Crash(2)
	got, err := mustOpen(t, simOptions(disk)).Group(1).Entries(5, 6, 1<<20)
	if err != nil || !bytes.Equal(got[0].Data, late[0].Data) {
		t.Errorf("the entry is lost: %v", err)
	}
}

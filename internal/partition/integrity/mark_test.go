package integrity

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"reflect"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// FuzzMark feeds the mark of damaged records, past its checksum: it says something is damaged,
// whatever it holds.
func FuzzMark(f *testing.F) {
	f.Add([]byte(`{"version":1,"damage":[{"from":3,"to":9,"file":"x.log","byte":70,"reason":"batch"}]}`))
	f.Add([]byte(`{"version":1,"damage":[]}`))
	f.Add([]byte(`{"version":2,"damage":[{"from":-1,"to":9223372036854775807,"diverged":true,"rough":true}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		text, _, _ := bytes.Cut(b, []byte("\n"))
		for _, b := range [][]byte{b, fmt.Appendf(bytes.Clone(text), "\n%08x\n", crc32.Checksum(text, castagnoli))} {
			mem := vfs.NewMem(1)
			if err := vfs.WriteFileAtomic(mem, "/"+markName, b); err != nil {
				t.Fatal(err)
			}
			found, err := readMark(mem, "/", 0, 100)
			if err != nil || len(found) == 0 {
				t.Fatalf("%q: %+v, %v", b, found, err)
			}
			if err := writeMark(mem, "/", mark{Version: 1, Damage: found}); err != nil {
				t.Fatal(err)
			}
			if again, err := readMark(mem, "/", 0, 100); err != nil || !reflect.DeepEqual(found, again) {
				t.Fatalf("%+v comes back as %+v, %v", found, again, err)
			}
		}
	})
}

// A mark that the disk can't read puts the log in doubt. It must not keep the node from starting.
func TestAMarkOnABadPage(t *testing.T) {
	mem := vfs.NewMem(1)
	if err := writeMark(mem, "/", mark{Version: 1, Damage: []Damage{{From: 3, To: 9}}}); err != nil {
		t.Fatal(err)
	}
	mem.Inject(vfs.Fault{Ops: vfs.OpRead, Match: markName, Err: syscall.EIO, Count: -1})
	if found, err := readMark(mem, "/", 0, 100); err != nil || len(found) != 1 || found[0].To != 100 {
		t.Errorf("%+v, %v", found, err)
	}
}

package wal

import "testing"

// The blocks repeat the tag of their file's header. So a corrupt header costs no record, and no
// later start or tool takes the blocks for those of another file.
func TestADamagedHeaderCostsNothing(t *testing.T) {
	img, m := settledLog(t, 1, false)
	for _, name := range img.logs() {
		for what, hurt := range map[string]func([]byte){
			"a bit of the tag": func(b []byte) { b[headerTagAt] ^= 1 },
			"the first sector": func(b []byte) { clear(b[:512]) },
			"an older header":  func(b []byte) { copy(b, encodeHeader(1<<20, 99)) },
		} {
			bad := img.clone()
			hurt(bad[name])
			disk := bad.disk(t, "/data/wal")
			if rep, err := Verify(disk, "/data/wal"); err != nil || rep.Corrupt != nil {
				t.Fatalf("%s, %s: Verify: %v, %v", name, what, rep.Corrupt, err)
			}
			o := simOptions(disk)
			o.Tag++
			l := mustOpen(t, o)
			if _, err := m.check(l); err != nil {
				t.Errorf("%s, %s: %v", name, what, err)
			}
			if hits, _ := scrubAll(t, l); len(hits) > 0 {
				t.Errorf("%s, %s: the scrubber finds %+v", name, what, hits)
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

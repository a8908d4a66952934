package segment

import (
	"slices"
	"testing"
)

// FuzzDamage puts any bytes in the place of any part of a file. The promise must hold.
func FuzzDamage(f *testing.F) {
	h := history(18, 1)
	intact := newFixture(func(r *replica) *model { r.append(h...); return newModel(0, h) })
	f.Add(uint8(0), uint16(0), uint16(len(h[0])), h[1], false)
	f.Add(uint8(1), uint16(4), uint16(2), []byte{255, 255}, true)
	f.Add(uint8(2), uint16(70), uint16(9999), []byte{}, true)
	f.Add(uint8(4), uint16(9999), uint16(0), h[17], false)
	f.Fuzz(func(t *testing.T, file uint8, pos, n uint16, other []byte, running bool) {
		path := intact.paths()[int(file)%len(intact.paths())]
		b := intact.disk.get(path)
		b = slices.Replace(b, min(int(pos), len(b)), min(int(pos)+int(n), len(b)), other...)
		r, lost := intact.damaged(running, fault{do: func(d *disk) { d.put(path, b) }})
		if err := intact.survives(r, lost, intact.replica); err != nil {
			t.Fatal(err)
		}
	})
}

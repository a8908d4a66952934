package integrity

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A disk has damaged very many places of a partition. The mark that lists them must be readable at
// the next start: a replica whose mark can't be read into memory does not open.
func TestAMarkOfVeryManyDamagedPlacesCanBeRead(t *testing.T) {
	mem := vfs.NewMem(1)
	var m mark
	m.Version = 1
	for i := range int64(150_000) {
		m.Damage = append(m.Damage, Damage{From: 10 * i, To: 10*i + 1, Byte: 1000 * i, Reason: "batch: checksum does not match",
			File: fmt.Sprintf("/data/topics/orders/0.7/0000000000000000/%020d.log", i/1000)})
	}
	if err := writeMark(mem, "/", m); err != nil {
		t.Fatal(err)
	}
	found, err := readMark(mem, "/", 0, 1_500_000)
	if err != nil || len(found) == 0 {
		t.Fatalf("%d ranges, %v", len(found), err)
	}
	if last := found[len(found)-1]; found[0].From > 0 || last.To < m.Damage[len(m.Damage)-1].To {
		t.Fatalf("some damage is forgotten: %+v to %+v", found[0], last)
	}
}

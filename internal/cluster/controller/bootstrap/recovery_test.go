package bootstrap

import (
	"bytes"
	"testing"
	"uuid"
)

// Earlier releases read format 1, and ignore unknown fields. They would run in the old cluster, and
// leave the order of a recovery to whichever start follows the next upgrade.
func TestEarlierReleasesRefuseAnIdentityWithAnIncarnation(t *testing.T) {
	id := &Identity{Format: FormatVersion, Dir: uuid.UUID{1}, Node: 1}
	for _, incarnation := range []uint64{0, 7, 0} {
		id.Incarnation = incarnation
		b, err := encodeIdentity(id)
		if err != nil || bytes.Contains(b, []byte(`"format":1,`)) != (incarnation == 0) {
			t.Fatalf("incarnation %d is stored as %s (%v)", incarnation, b, err)
		}
		if id, err = decodeIdentity(b); err != nil || id.Incarnation != incarnation {
			t.Fatalf("%s is read as %+v (%v)", b, id, err)
		}
	}
}

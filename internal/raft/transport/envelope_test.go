package transport

import (
	"testing"
	"unsafe"

	"go.etcd.io/raft/v3/raftpb"
)

// An outbox keeps a catch-up's entries alive after the log has dropped them, and only size counts them then.
func TestAnEnvelopeCountsTheMemoryOfItsEntries(t *testing.T) {
	one, two := appendMsg(1, 2, 1, nil), appendMsg(1, 2, 1, nil, nil)
	var e *raftpb.Entry

	counted := two.size() - one.size()
	taken := int(unsafe.Sizeof(e) + unsafe.Sizeof(*e) + unsafe.Sizeof(*e.Term) + unsafe.Sizeof(*e.Index) + unsafe.Sizeof(*e.Type))
	if counted < taken {
		t.Errorf("an entry counts for %d bytes besides its data, but takes at least %d", counted, taken)
	}
}

package transport

import (
	"bytes"
	"hash/crc32"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// An entry was damaged in the sender's memory after its checksum was known, so the receiver refuses
// the frame. The sender must not send the same frame for ever: no other group's message would get
// through. The receiver gets the damaged entry, and its partition finds the damage.
func TestADamagedEntryDoesNotBlockAPeer(t *testing.T) {
	t.Run("checksummed by the writer", func(t *testing.T) { sendDamagedEntry(t, false) })
	t.Run("checksummed by Send", func(t *testing.T) { sendDamagedEntry(t, true) })
}

func sendDamagedEntry(t *testing.T, offload bool) {
	sound := bytes.Repeat([]byte("sound"), 5000)
	damaged := bytes.Clone(sound)
	damaged[9999] ^= 4
	var asked atomic.Int64
	c := clock.NewSim(time.UnixMilli(1_700_000_000_000))
	b := newNode(t, 2).started()
	a := newNode(t, 1, func(cfg *Config, _ *recorder) {
		cfg.Clock = c
		cfg.Offload = offload
		cfg.Checksum = func(data []byte) uint32 {
			asked.Add(1)
			if bytes.Equal(data, damaged) {
				data = sound
			}
			return crc32.Checksum(data, castagnoli)
		}
	})
	a.connect(b)
	// arrives sends a group's entry until the peer has it, as raft does.
	arrives := func(group uint64, data []byte) func() bool {
		return func() bool {
			a.cl.Send(2, appendMsg(group, 2, 1, data))
			for _, e := range b.rec.received() {
				if e.Group == group {
					return bytes.Equal(e.Raft.Entries[0].Data, data)
				}
			}
			return false
		}
	}
	poll.Until(t, bound, "a sound entry arrives", arrives(1, sound))
	if asked.Load() == 0 {
		t.Error("the known checksum was not used")
	}
	poll.Until(t, bound, "the damaged entry arrives", arrives(2, damaged))
	if len(b.log.lines("a peer sent a damaged frame")) == 0 {
		t.Error("the peer took the damaged entry for a sound one at once")
	}
	poll.Until(t, bound, "another group's entry arrives", arrives(3, sound))

	before := asked.Load()
	c.Advance(recomputeChecksumsFor)
	poll.Until(t, bound, "known checksums are used again", func() bool { return arrives(4, sound)() && asked.Load() > before })
}

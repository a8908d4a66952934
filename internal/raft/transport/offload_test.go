package transport

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func withOffload(offload bool) func(*Config, *recorder) {
	return func(c *Config, _ *recorder) {
		c.Offload = offload
		c.Checksum = func(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }
	}
}

func TestWhichFramesAreOffloaded(t *testing.T) {
	for size, want := range map[int]bool{
		100: false, frameBuffer: false, frameBuffer + 1: true, mostOffloadedBytes: true, mostOffloadedBytes + 1: false,
	} {
		if got := offloads(size); got != want {
			t.Errorf("%d bytes: %v", size, got)
		}
	}
}

func TestOffloadedMessagesKeepTheirOrderBetweenNodesOfAnySize(t *testing.T) {
	random := make([]byte, 2*mostOffloadedBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	sizes := []int{1 << 20, 70 << 10, 10, 1 << 20, 1 << 20, presumFrom, 900 << 10, mostOffloadedBytes, 300 << 10}

	for _, c := range []struct{ sender, receiver bool }{{true, true}, {true, false}, {false, true}} {
		b := newNode(t, 2, withOffload(c.receiver)).started()
		a := newNode(t, 1, withOffload(c.sender), func(c *Config, _ *recorder) { c.FrameBytes = 1 }) // a frame for each message
		a.connect(b)

		var sent [][]byte
		for i := range 3 * len(sizes) {
			sent = append(sent, random[i:i+sizes[i%len(sizes)]])
			a.cl.Send(2, appendMsg(1, 2, uint64(i), sent[i]))
		}

		poll.Until(t, bound, "all messages arrive", func() bool { return len(b.rec.received()) == len(sent) })
		for i, e := range b.rec.received() {
			if e.Raft.GetIndex() != uint64(i) || !bytes.Equal(e.Raft.Entries[0].Data, sent[i]) {
				t.Fatalf("%+v: message %d has index %d and %d bytes", c, i, e.Raft.GetIndex(), len(e.Raft.Entries[0].Data))
			}
		}
	}
}

func TestADamagedOffloadedFrameEndsTheStreamBeforeTheNext(t *testing.T) {
	for _, following := range []int{0, 2} {
		b := newNode(t, 2, withOffload(true)).started()
		stream, end := rawControl(t, b, 1)
		defer end()
		md, err := stream.Header()
		if err != nil {
			t.Fatal(err)
		}
		cfg := Config{DialTimeout: bound}.withDefaults()
		conn, err := dialFrames(t.Context(), &cfg, b.addr(), 2, md.Get(mdTicket)[0])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		const damaged = 1
		for i := range damaged + 1 + following {
			bufs, err := encodeEnvelopes(new(frameWriter), []Envelope{appendMsg(1, 2, uint64(i), make([]byte, 2*frameBuffer))})
			if err != nil {
				t.Fatal(err)
			}
			frame := append(binary.LittleEndian.AppendUint32(nil, uint32(bufs.Len())), bufs.Materialize()...)
			if i == damaged {
				frame[len(frame)-1] ^= 1
			}
			_, _ = conn.Write(frame) // The connection may have been closed already.
		}

		if err := stream.RecvMsg(&inFrame{}); err == nil || !strings.Contains(err.Error(), "payload CRC") {
			t.Errorf("the stream ends with %v", err)
		}
		if err := b.srv.Close(); err != nil {
			t.Fatal(err)
		}
		if got := len(b.rec.received()); got != damaged {
			t.Errorf("%d messages were delivered, want only the one before the damage", got)
		}
	}
}

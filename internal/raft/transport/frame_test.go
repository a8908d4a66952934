package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

func sampleEnvelopes() []Envelope {
	resp := &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(3)),
		Index: new(uint64(90)), LogTerm: new(uint64(2)), Reject: new(true), RejectHint: new(uint64(40))}
	read := &raftpb.Message{Type: raftpb.MsgReadIndex.Enum(), From: new(uint64(2)), To: new(uint64(1)),
		Context: []byte("ctx-1"), Entries: []*raftpb.Entry{{Data: []byte("unique")}}}
	odd := &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(9)),
		LogTerm: new(uint64(4)), Index: new(uint64(10)), Commit: new(uint64(8)), Vote: new(uint64(6)), Entries: []*raftpb.Entry{
			{Term: new(uint64(4)), Index: new(uint64(11)), Data: bytes.Repeat([]byte{1}, 3000)},
			{Term: new(uint64(5)), Index: new(uint64(12)), Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte("cc")},
			{Term: new(uint64(9)), Index: new(uint64(13))},
			{Term: new(uint64(9)), Index: new(uint64(1 << 40)), Data: bytes.Repeat([]byte{2}, 70000)},
			{Term: new(uint64(2)), Index: new(uint64(3)), Type: raftpb.EntryConfChange.Enum()},
		}}
	return []Envelope{
		heartbeat(7, 2, 3),
		{Kind: KindRaft, Group: 1 << 60, From: 2, To: 1, Raft: resp},
		{Kind: KindRaft, Group: 5, From: 2, To: 1, Raft: read},
		{Kind: KindRaft, Group: 6, From: 1, To: 2, Raft: odd},
		appendMsg(8, 2, 100),
		snapMsg(9, 2),
		{Kind: KindDeltaChunk, Group: 9, From: 1, To: 2, Body: bytes.Repeat([]byte("segment "), 10000)},
		{Kind: KindLeaders, Body: []byte("leaders")},
		{Kind: KindDeltaRequest, Group: 9, From: 2, To: 1},
	}
}

// sameEnvelopes compares the values of all fields. A field that is unset equals one that is zero.
func sameEnvelopes(a, b []Envelope) bool {
	values := func(e Envelope) []any {
		m := e.Raft
		meta := raftpb.EnsureSnapshotMetadata(proto.CloneOf(m.GetSnapshot().GetMetadata()))
		all := []any{
			e.Kind, e.Group, e.From, e.To, string(e.Body), m == nil, m.GetType(), m.GetFrom(), m.GetTo(), m.GetTerm(), m.GetLogTerm(),
			m.GetIndex(), m.GetCommit(), m.GetVote(), m.GetReject(), m.GetRejectHint(), string(m.GetContext()),
			m.GetSnapshot() == nil, string(m.GetSnapshot().GetData()), meta.String(),
		}
		for _, entry := range m.GetEntries() {
			all = append(all, entry.GetType(), entry.GetTerm(), entry.GetIndex(), string(entry.Data))
		}
		return all
	}
	return slices.EqualFunc(a, b, func(x, y Envelope) bool { return slices.Equal(values(x), values(y)) })
}

func encode(t testing.TB, envs []Envelope) []byte {
	t.Helper()
	var w frameWriter
	bufs, err := encodeEnvelopes(&w, envs)
	if err != nil {
		t.Fatal(err)
	}
	defer bufs.Free()
	return bufs.Materialize()
}

// split divides b into buffers of random sizes, as HTTP/2 does.
func split(b []byte, rng *rand.Rand) mem.BufferSlice {
	var out mem.BufferSlice
	for len(b) > 0 {
		n := 1 + rng.Intn(min(len(b), 1+rng.Intn(16<<10)))
		out = append(out, mem.SliceBuffer(b[:n:n]))
		b = b[n:]
	}
	return out
}

func TestEnvelopesSurviveAFrame(t *testing.T) {
	var dec envelopeDecoder
	want := sampleEnvelopes()
	frame := encode(t, want)
	for seed := range int64(50) {
		got, err := dec.decode(split(bytes.Clone(frame), rand.New(rand.NewSource(seed))))
		if err != nil {
			t.Fatal(err)
		}
		if !sameEnvelopes(got, want) {
			t.Fatalf("seed %d: got %+v\nwant %+v", seed, got, want)
		}
	}
}

// The size and the checksum are those of peer protocol 8, as release 0.8.0 encodes it.
func TestFramesKeepTheirBytes(t *testing.T) {
	frame := encode(t, sampleEnvelopes())

	if sum := crc32.ChecksumIEEE(frame); len(frame) != 153164 || sum != 0x8bf1676 {
		t.Errorf("the frame has changed: %d bytes with the checksum %#x", len(frame), sum)
	}
}

func TestKnownChecksumsDoNotChangeAFrame(t *testing.T) {
	asked := 0
	w := frameWriter{checksum: func(b []byte) uint32 {
		asked++
		return crc32.Checksum(b, castagnoli)
	}}
	bufs, err := encodeEnvelopes(&w, sampleEnvelopes())
	if err != nil {
		t.Fatal(err)
	}
	defer bufs.Free()
	if !bytes.Equal(bufs.Materialize(), encode(t, sampleEnvelopes())) || asked != 1 {
		t.Errorf("the frame differs, or %d checksums were known, want that of the one large entry", asked)
	}
}

// A delivered message must not refer to a buffer that returns to a pool.
func TestDecodedMessagesOutliveThePooledFrame(t *testing.T) {
	want := sampleEnvelopes()
	frame := encode(t, want)
	var dec envelopeDecoder
	got, err := dec.decode(split(frame, rand.New(rand.NewSource(1))))
	if err != nil {
		t.Fatal(err)
	}
	for i := range frame {
		frame[i] = 0xDB
	}
	for i := range dec.r.scratch {
		dec.r.scratch[i] = 0xDB
	}
	if !sameEnvelopes(got, want) {
		t.Fatal("messages changed with the frame's buffers")
	}
}

func TestNeighbouringPayloadsDoNotShareCapacity(t *testing.T) {
	var dec envelopeDecoder
	frame := encode(t, []Envelope{appendMsg(1, 2, 0, []byte("first"), []byte("second"))})
	envs, err := dec.decode(mem.BufferSlice{mem.SliceBuffer(frame)})
	if err != nil {
		t.Fatal(err)
	}
	_ = append(envs[0].Raft.Entries[0].Data, "overwritten"...)
	if got := string(envs[0].Raft.Entries[1].Data); got != "second" {
		t.Fatalf("appending to an entry changed the next one to %q", got)
	}
}

func TestHeartbeatsAreSmallInAFrame(t *testing.T) {
	var envs []Envelope
	for g := range uint64(1000) {
		envs = append(envs, heartbeat(g+1, 2, 5))
	}
	if n := len(encode(t, envs)); n > 1000*11+framePrefix {
		t.Fatalf("1,000 heartbeats take %d bytes", n)
	}
}

func TestDamagedFramesAreRefused(t *testing.T) {
	frame := encode(t, []Envelope{heartbeat(7, 2, 3), appendMsg(8, 2, 1, []byte("hello"), []byte("world")), snapMsg(1, 2)})
	var dec envelopeDecoder
	for i := range frame {
		for _, flip := range []byte{1, 0x80, 0xff} {
			bad := bytes.Clone(frame)
			bad[i] ^= flip
			if _, err := dec.decode(mem.BufferSlice{mem.SliceBuffer(bad)}); !errors.Is(err, ErrFrame) {
				t.Fatalf("byte %d flipped by %#x: %v", i, flip, err)
			}
		}
		if _, err := dec.decode(mem.BufferSlice{mem.SliceBuffer(frame[:i])}); !errors.Is(err, ErrFrame) {
			t.Fatalf("cut at %d: %v", i, err)
		}
	}
	if _, err := dec.decode(mem.BufferSlice{mem.SliceBuffer(append(bytes.Clone(frame), 0))}); !errors.Is(err, ErrFrame) {
		t.Fatalf("a byte too many: %v", err)
	}
	if _, err := dec.decode(mem.BufferSlice{mem.SliceBuffer(frame)}); err != nil {
		t.Fatalf("the decoder does not recover: %v", err)
	}
}

// seal makes a frame with valid CRCs around any header and payload.
func seal(kind byte, hdr, payload []byte) []byte {
	b := make([]byte, framePrefix, framePrefix+len(hdr)+len(payload))
	b[0], b[1] = frameVersion, kind
	binary.LittleEndian.PutUint32(b[2:], uint32(len(hdr)))
	binary.LittleEndian.PutUint32(b[6:], crc32.Checksum(payload, castagnoli))
	crc := crc32.Update(crc32.Checksum(b[:10], castagnoli), castagnoli, hdr)
	binary.LittleEndian.PutUint32(b[10:], crc)
	return append(append(b, hdr...), payload...)
}

func TestHostileLengthsAllocateNothing(t *testing.T) {
	huge := binary.AppendUvarint(nil, 1<<62)
	raft := func(mask uint64, rest []byte) []byte {
		return append(binary.AppendUvarint([]byte{raftCode | byte(raftpb.MsgApp), 1, 1, 2}, mask), rest...)
	}
	headers := map[string][]byte{
		"body":                                 append([]byte{byte(KindDeltaChunk), 1, 1, 2}, huge...),
		"context":                              raft(hasContext, huge),
		"entries":                              raft(hasEntries, huge),
		"entry length":                         raft(hasEntries, append([]byte{1, 0}, huge...)),
		"snapshot metadata":                    raft(hasSnapshot, huge),
		"snapshot data":                        raft(hasSnapshot, append([]byte{0}, huge...)),
		"entries that claim the payload twice": raft(hasEntries, []byte{2, 0, 5, 0, 5}),
		"local message":                        {raftCode | byte(raftpb.MsgStorageAppend), 1, 1, 2, 0},
		"endless number":                       {byte(KindLeaders), 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	}
	for name, hdr := range headers {
		t.Run(name, func(t *testing.T) {
			frame := mem.BufferSlice{mem.SliceBuffer(seal(frameEnvelopes, hdr, []byte("tiny!")))}
			var dec envelopeDecoder
			var least uint64
			for i := range 10 { // Other goroutines of the process allocate as well, but not in every attempt.
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				_, err := dec.decode(frame)
				runtime.ReadMemStats(&after)
				if !errors.Is(err, ErrFrame) {
					t.Fatalf("accepted: %v", err)
				}
				if n := after.TotalAlloc - before.TotalAlloc; i == 0 || n < least {
					least = n
				}
			}
			if least > 64<<10 {
				t.Fatalf("allocated %d bytes", least)
			}
		})
	}
}

func TestForwardsSurviveAFrame(t *testing.T) {
	var w frameWriter
	var dec forwardDecoder
	for kind, items := range map[byte][]forwardItem{
		frameForwards:  {{id: 1, method: 3, body: []byte("a")}, {id: 2, method: 65535, body: bytes.Repeat([]byte("b"), 9000)}, {id: 3}},
		frameResponses: {{id: 3, failed: true, code: 1 << 31, body: []byte("no")}, {id: 1}, {id: 2, body: []byte("yes")}},
	} {
		frame := encodeForwards(&w, kind, items)
		got, err := dec.decode(frame, kind)
		if err != nil || !reflect.DeepEqual(got, items) {
			t.Fatalf("got %+v, %v, want %+v", got, err, items)
		}
		if _, err := dec.decode(frame, kind^1); !errors.Is(err, ErrFrame) {
			t.Fatalf("a frame of kind %d taken for another: %v", kind, err)
		}
		frame.Free()
	}
}

func FuzzDecodeFrame(f *testing.F) {
	samples := sampleEnvelopes()
	samples[3].Raft.Entries = samples[3].Raft.Entries[1:3] // Small inputs make the fuzzer fast.
	samples[6].Body = samples[6].Body[:100]
	whole := encode(f, samples)
	f.Add(whole, []byte(nil), false, int64(1))
	n := binary.LittleEndian.Uint32(whole[2:])
	f.Add(whole[framePrefix:framePrefix+n], whole[framePrefix+n:], true, int64(2))
	f.Add([]byte{byte(KindLeaders), 0, 0, 0, 3}, []byte("abc"), true, int64(3))
	f.Fuzz(func(t *testing.T, hdr, payload []byte, sealed bool, seed int64) {
		for _, kind := range []byte{frameEnvelopes, frameForwards, frameResponses} {
			frame := hdr
			if sealed { // Without valid CRCs the fuzzer would not get any further.
				frame = seal(kind, hdr, payload)
			}
			bufs := split(bytes.Clone(frame), rand.New(rand.NewSource(seed)))
			if kind != frameEnvelopes {
				var dec forwardDecoder
				if items, err := dec.decode(bufs, kind); err == nil {
					var w frameWriter
					var again forwardDecoder
					if got, err := again.decode(encodeForwards(&w, kind, items), kind); err != nil || len(got) != len(items) ||
						(len(items) > 0 && !reflect.DeepEqual(got, items)) {
						t.Fatalf("decoded %+v, then %+v, %v", items, got, err)
					}
				} else if !errors.Is(err, ErrFrame) {
					t.Fatalf("untyped error %v", err)
				}
				continue
			}
			var dec, again envelopeDecoder
			envs, err := dec.decode(bufs)
			if err != nil {
				if !errors.Is(err, ErrFrame) {
					t.Fatalf("untyped error %v", err)
				}
				continue
			}
			for i := range envs {
				if !envs[i].sendable() && envs[i].size() < MaxBodyBytes {
					t.Fatalf("decoded what cannot be sent: %+v", envs[i])
				}
			}
			got, err := again.decode(mem.BufferSlice{mem.SliceBuffer(encode(t, envs))})
			if err != nil || !sameEnvelopes(got, envs) {
				t.Fatalf("decoded %+v\nthen %+v, %v", envs, got, err)
			}
		}
	})
}

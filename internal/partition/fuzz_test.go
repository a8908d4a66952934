package partition

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// resealed corrects an input's CRC. Nearly all inputs of a fuzzer have a wrong CRC, and are refused for it.
// So each target also tries its input with the CRC corrected, like damage in memory before the CRC was
// made.
func resealed(b []byte, sumAt int, covers func(b []byte) uint32) []byte {
	if len(b) < sumAt+4 {
		return b
	}
	b = bytes.Clone(b)
	binary.BigEndian.PutUint32(b[sumAt:], covers(b))
	return b
}

func FuzzDeltaMessages(f *testing.F) {
	req := catchup.Request{Chunks: 4, Session: 1, From: 10, To: 300}
	f.Add(req.Encode())
	chunk := catchup.Chunk{Status: catchup.OK, Last: true, Session: 1, From: 15, End: 18, Batches: makeBatch(f, batchSpec{records: 3})}
	f.Add(chunk.Encode())
	hole := catchup.Chunk{Status: catchup.OK, Session: 1, From: 5, End: 300, Holes: 400, Horizon: 4}
	f.Add(hole.Encode())
	below := catchup.Chunk{Status: catchup.BelowStart, Last: true, Session: 1, From: 15, Start: 100}
	f.Add(below.Encode())
	sums := func(at int) func(b []byte) uint32 {
		return func(b []byte) uint32 { return crc32.Update(crc32.Checksum(b[:at], castagnoli), castagnoli, b[at+4:]) }
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		both := [][]byte{b, resealed(b, 28, sums(28)), resealed(b, 52, sums(52))}
		for _, b := range both {
			if r, err := catchup.DecodeRequest(b); err == nil {
				if again, err := catchup.DecodeRequest(r.Encode()); err != nil || !reflect.DeepEqual(r, again) {
					t.Fatalf("%+v comes back as %+v, %v", r, again, err)
				}
			}
			if c, err := catchup.DecodeChunk(b); err == nil {
				if again, err := catchup.DecodeChunk(c.Encode()); err != nil || !reflect.DeepEqual(c, again) {
					t.Fatalf("%+v comes back as %+v, %v", c, again, err)
				}
			}
		}
		// And into the machine, on both sides of a catch-up: whatever a peer says, the follower's
		// committed records stay and the attempt goes on or ends.
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		c.fill(5)
		fo := c.nodes[1]
		fo.apply()
		c.fill(20)
		before := fo.contents()
		_, r := c.stage(1, 0)
		fo.m.Step()
		for _, b := range both {
			for _, kind := range []transport.Kind{transport.KindDeltaRequest, transport.KindDeltaChunk} {
				c.leader.p.Receive(transport.Envelope{Kind: kind, Body: b}, c.peer(0, 1))
				fo.p.Receive(transport.Envelope{Kind: kind, Body: b}, c.peer(1, 0))
			}
		}
		c.settle()
		if r.n > 1 || fo.p.HighWatermark() != 15 || fo.fatal != nil || c.leader.fatal != nil {
			t.Fatalf("%d answers, high watermark %d, %v, %v", r.n, fo.p.HighWatermark(), fo.fatal, c.leader.fatal)
		}
		if !bytes.HasPrefix(fo.contents(), before) {
			t.Fatal("committed records changed")
		}
	})
}

// FuzzApply applies entries to a replica that is up to date, and to one that has the batches in its
// segments already, as after a crash. An entry is applied completely or not at all.
func FuzzApply(f *testing.F) {
	at := func(off int64, s batchSpec) []byte {
		b := makeBatch(f, s)
		record.SetOffset(b, off, 2)
		return b
	}
	one := at(15, batchSpec{records: 3, producer: 11, seq: 15})
	two := append(bytes.Clone(one), at(18, batchSpec{records: 1})...)
	for _, b := range [][]byte{one, two, append(bytes.Clone(two), two...), one[:40], two[:len(two)-1],
		state.Command{Kind: state.CommandLogStart, Arg: 6}.Encode(2),
		state.Command{Kind: state.CommandExpireProducers, Arg: 3}.Encode(2), append(bytes.Clone(one), 0)} {
		f.Add(b, false)
		f.Add(b, true)
	}
	f.Fuzz(func(t *testing.T, data []byte, behind bool) {
		for _, data := range [][]byte{data, resealedBatches(data)} {
			c := newCluster(t, 1, nil)
			c.elect(0, false)
			c.fill(5)
			nd := c.nodes[0]
			if behind {
				nd.m.Pinned(testGroup, 0)
				c.settle()
				c.fill(2)
				nd.crash(1, true) // the segments have what the state has yet to hear of
			}
			p := nd.p
			before := appliedState(p)
			index, end, logEnd, start := before.Index, before.End, p.current().State().End, before.Start
			encoded, bytesBefore := nd.encoded(), nd.contents()
			err := p.Apply([]raftEntry{{Index: new(index + 1), Term: new(uint64(2)), Data: data}})
			after := appliedState(p)
			switch {
			case err != nil:
				if !bytes.Equal(nd.encoded(), encoded) || p.current().State().End != logEnd || p.HighWatermark() != end || !bytes.Equal(nd.contents(), bytesBefore) {
					t.Fatalf("refused with %v, and half done", err)
				}
				if p.role.Refusal() == nil {
					t.Fatal("refused, and serves on")
				}
			case len(data) == 0 || state.IsCommand(data):
				if after.Index != index+1 || after.End != end || after.Start < start || after.Start > end {
					t.Fatalf("state %+v", after)
				}
			default:
				want := end
				walk := record.Each(data, func(h record.Header, b []byte) error {
					if h.BaseOffset != want {
						t.Fatalf("a batch at %d was taken at %d", h.BaseOffset, want)
					}
					_, err := record.Check(b)
					want = h.LastOffset() + 1
					return err
				})
				if walk != nil || after.End != want || p.HighWatermark() != want || p.current().State().End != max(want, logEnd) {
					t.Fatalf("taken: %v; end %d, want %d", walk, after.End, want)
				}
				if !bytes.HasSuffix(nd.contents(), data) && !behind {
					t.Fatal("the segments do not end with the entry")
				}
			}
			nd.stop()
		}
	})
}

// resealedBatches corrects the CRCs of batches, as far as their bounds can be recognized.
func resealedBatches(b []byte) []byte {
	b = bytes.Clone(b)
	for rest := b; len(rest) >= record.BatchOverhead; {
		h, err := record.ParseHeader(rest)
		if err != nil || h.Length < record.BatchOverhead-record.LogOverhead || h.Size() > len(rest) {
			break
		}
		binary.BigEndian.PutUint32(rest[17:], crc32.Checksum(rest[21:h.Size()], castagnoli))
		rest = rest[h.Size():]
	}
	return b
}

// FuzzProof sends messages about sums to the leader and to a follower. Neither fails, and no
// committed record changes.
func FuzzProof(f *testing.F) {
	points := integrity.Message{Kind: integrity.LeaderPoints, Points: []integrity.Point{{Index: 3, End: 15, Sum: 99}, {Index: 4, End: 20, Sum: 1, Origin: 2}}}
	f.Add(points.Encode())
	for kind := integrity.LeaderPoints; kind <= integrity.AdoptChecksum; kind++ {
		m := integrity.Message{Kind: kind, From: 3, To: 15, Sum: 8, Unable: kind%2 == 0}
		f.Add(m.Encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		both := [][]byte{b}
		if n := len(b) - 4; n >= 0 {
			both = append(both, resealed(b, n, func(b []byte) uint32 { return crc32.Checksum(b[:len(b)-4], castagnoli) }))
		}
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		c.fillAll(5)
		fo := c.nodes[1]
		before, hw := fo.contents(), fo.p.HighWatermark()
		for _, b := range both {
			if m, err := integrity.DecodeMessage(b); err == nil {
				if again, err := integrity.DecodeMessage(m.Encode()); err != nil || !reflect.DeepEqual(m, again) {
					t.Fatalf("%+v comes back as %+v, %v", m, again, err)
				}
			}
			c.leader.p.Receive(transport.Envelope{Kind: transport.KindProof, Body: b}, c.peer(0, 1))
			fo.p.Receive(transport.Envelope{Kind: transport.KindProof, Body: b}, c.peer(1, 0))
		}
		c.settle()
		if fo.fatal != nil || c.leader.fatal != nil || fo.p.HighWatermark() != hw || !bytes.Equal(fo.contents(), before) {
			t.Fatalf("high watermark %d, was %d; %v, %v", fo.p.HighWatermark(), hw, fo.fatal, c.leader.fatal)
		}
	})
}

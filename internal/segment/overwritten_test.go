package segment

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// foreign returns single records of another topic, with valid checksums, at the offsets from 0 on.
func foreign(t *testing.T, n int64) (all []byte) {
	t.Helper()
	for at := range n {
		b := batchAt(t, at, 1, 1, 400, record.None)
		b[len(b)-2] ^= 0x55
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
		if _, err := record.Check(b); err != nil {
			t.Fatal(err)
		}
		all = append(all, b...)
	}
	return all
}

// An extent is being written over the file of another topic's segment. The last flushed batch is
// damaged, and the power fails. Recovery searches for the next sound batch behind the damage. It
// must not find one of the other topic's records, nor may a reader after one more restart.
func TestDamageNeverShowsRecordsOfTheFileThatWasWrittenOver(t *testing.T) {
	other := foreign(t, 12)
	for damaged := range int64(record.BatchOverhead + 5) {
		d := newFilled(t, 0, 0)
		d.reuse(other)
		d.begin(0, 6, 1)
		want := bytes.Join(d.batches, nil)
		last := int64(len(want) - len(d.batches[5]))
		d.commit(6)
		flush(t, d.l)
		d.disk.CrashWith(vfs.LoseUnsynced())
		overwrite(t, d.disk, "/log/"+fileName(0, logExt), last+damaged, []byte{want[last+damaged] ^ 0xa5})
		d.durable = 12
		d.open()
		if err := d.l.CutTail(12); err != nil {
			t.Fatal(err)
		}
		for restart := range 2 {
			if got := readAll(t, d.l, 0, 10, 1<<20); !bytes.Equal(got, want[:last]) {
				t.Errorf("byte %d: %d other bytes in front of the damage, want %d", damaged, len(got), last)
			}
			for at := int64(10); at < 12; at++ {
				if b, err := d.l.ReadChecked(at, 12, 1<<20, nil); len(b) > 0 && bytes.Contains(other, b) {
					t.Errorf("byte %d, restart %d: at offset %d is another topic's record; %v", damaged, restart, at, err)
				}
			}
			fill(t, d.l, 1, 1)
			flush(t, d.l)
			closeLog(t, d.l)
			d.durable = d.l.EndOffset()
			d.open()
		}
		closeLog(t, d.l)
	}
}

// The recovery point on the disk is older than the checkpoint, because it is not synced. One batch
// behind the recovery point is damaged. The batches after it must stay readable.
func TestABadBatchBehindTheRecoveryPointCostsNoMoreThanItself(t *testing.T) {
	d := newFilled(t, 0, 0)
	if err := d.disk.Remove(d.place.File.Name()); err != nil {
		t.Fatal(err)
	}
	write := func(from int64) (all [][]byte) {
		for i := range int64(5) {
			b := batchAt(t, from+2*i, 1, 2, 400, record.None)
			if err := d.l.Append(b); err != nil {
				t.Fatal(err)
			}
			all = append(all, b)
		}
		flush(t, d.l)
		return all
	}
	all := write(0)
	if err := d.l.point.Sync(); err != nil { // the kernel writes it back now and then
		t.Fatal(err)
	}
	all = append(all, write(10)...)
	d.disk.CrashWith(vfs.LoseUnsynced())
	overwrite(t, d.disk, "/log/"+fileName(0, logExt), int64(len(bytes.Join(all[:6], nil))+record.BatchOverhead+1), []byte{0xa5, 0xa5})
	d.durable = 20
	d.open()
	defer closeLog(t, d.l)
	if lost := d.l.Lost(); len(lost) != 1 || lost[0].From != 12 || lost[0].To != 14 {
		t.Errorf("one batch is damaged, [12, 14), and lost are %+v", lost)
	}
	if got := readAll(t, d.l, 14, 20, 1<<20); !bytes.Equal(got, bytes.Join(all[7:], nil)) {
		t.Errorf("%d other bytes behind the damage", len(got))
	}
}

// The offline tools read the file of a busy partition while a server uses it, or after one was
// killed. They must print no records of another topic.
func TestOfflineToolsDoNotReadTheFileThatWasWrittenOver(t *testing.T) {
	other := foreign(t, 40)
	for _, damaged := range []bool{false, true} {
		d := newFilled(t, 0, 0)
		d.reuse(other)
		d.begin(0, 6, 1)
		own := bytes.Join(d.batches, nil)
		d.commit(6)
		flush(t, d.l)
		name := "/log/" + fileName(0, logExt)
		if damaged {
			overwrite(t, d.disk, name, int64(len(own)-3), []byte{0xa5, 0xa5})
		}
		read := 0
		err := ScanFile(d.disk, name, -1, math.MaxInt64, 0, nil, func(_ record.Header, b []byte, _ int64, bad *DamageError) error {
			if read++; bad == nil && bytes.Contains(other, b) {
				t.Errorf("damaged %v: another topic's record is read", damaged)
			}
			return nil
		})
		if err != nil || read < 6 {
			t.Errorf("damaged %v: %d batches and damaged places, %v", damaged, read, err)
		}
		rep, err := VerifyDir(d.disk, "/log", 0, 12)
		if err != nil || rep.Sound() == damaged || rep.End != 12 {
			t.Errorf("damaged %v: the offline check: %v, %+v", damaged, err, rep)
		}
		closeLog(t, d.l)
	}
}

// The same before the first flush of the file, when no recovery point says where its batches end.
func TestOfflineToolsDoNotReadAFileThatWasWrittenOverAndNotFlushed(t *testing.T) {
	other := foreign(t, 40)
	for _, c := range []struct {
		first   int64 // the offsets below it were flushed in an earlier file
		damaged bool
	}{{0, false}, {4, false}, {4, true}} {
		d := newFilled(t, 0, int(c.first/2))
		if c.first > 0 {
			d.commit(int(c.first / 2))
			flush(t, d.l)
			if err := d.place.File.End(); err != nil {
				t.Fatal(err)
			}
		}
		d.reuse(other)
		d.begin(c.first, 6, 1)
		size := int64(len(bytes.Join(d.batches, nil)))
		d.commit(6)
		name, want := "/log/"+fileName(c.first, logExt), 6
		if c.damaged {
			overwrite(t, d.disk, name, size-3, []byte{0xa5, 0xa5})
			want--
		}
		own, strange := 0, 0
		err := ScanFile(d.disk, name, -1, math.MaxInt64, 0, nil, func(_ record.Header, b []byte, _ int64, bad *DamageError) error {
			if bad == nil && bytes.Contains(other, b) {
				strange++
			} else if bad == nil {
				own++
			}
			return nil
		})
		if err != nil || own != want || strange > 0 {
			t.Errorf("%+v: %d of %d batches are read, and %d of another topic; %v", c, own, want, strange, err)
		}
		closeLog(t, d.l)
	}
}

// One changed byte in a header, in the unflushed part of a file, hides no other batch.
func TestOfflineToolsGoOnBehindADamagedHeaderThatIsNotFlushed(t *testing.T) {
	other := foreign(t, 40)
	d := newFilled(t, 0, 0)
	defer closeLog(t, d.l)
	d.reuse(other)
	d.begin(0, 6, 1)
	own := bytes.Join(d.batches, nil)
	d.commit(2)
	flush(t, d.l)
	name, pos := "/log/"+fileName(0, logExt), len(bytes.Join(d.batches[:3], nil))
	for at := pos; at < pos+record.BatchOverhead; at++ {
		for _, bits := range []byte{0x01, 0x02, 0x80} {
			overwrite(t, d.disk, name, int64(at), []byte{own[at] ^ bits})
			sound := 0
			err := ScanFile(d.disk, name, -1, math.MaxInt64, 0, nil, func(_ record.Header, b []byte, _ int64, _ *DamageError) error {
				if len(b) > 0 && bytes.Contains(own, b) {
					sound++
				} else if len(b) > 0 && bytes.Contains(other, b) {
					t.Error("another topic's record is read")
				}
				return nil
			})
			if err != nil || sound != 5 {
				t.Errorf("byte %d, bits %#x: %d of 5 sound batches, %v", at-pos, bits, sound, err)
			}
		}
		overwrite(t, d.disk, name, int64(at), own[at:at+1])
	}
}

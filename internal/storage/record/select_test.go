package record

import (
	"bytes"
	"fmt"
	"testing"
)

func TestASelectionIsNeverLargerThanItsBatch(t *testing.T) {
	for _, codec := range []Codec{None, Gzip, Snappy, LZ4, Zstd} {
		b := NewBuilder()
		b.Codec = codec
		var all []int64
		for i := range int32(100) {
			b.AddAt(2*i, int64(1000-i), fmt.Append(nil, i), make([]byte, 50))
			all = append(all, int64(10+2*i))
		}
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		SetOffset(batch, 10, 1)
		if out, _, err := AppendSelection(nil, batch, all); err != nil || !bytes.Equal(out, batch) {
			t.Errorf("%v: all records are not the batch itself: %v", codec, err)
		}
		if out, missing, err := AppendSelection(nil, batch, []int64{11, 209}); err != nil || len(out) > 0 || len(missing) != 2 {
			t.Errorf("%v: gaps give %d bytes, %v, %v", codec, len(out), missing, err)
		}
		out, missing, err := AppendSelection([]byte{7}, batch, []int64{12, 13, 20})
		h, damaged := Check(out[1:])
		got := fmt.Sprint(missing, err, damaged, h.LastOffset())
		err = Records(out[1:], MaxInflated, func(r Record) error {
			got += fmt.Sprintf(", %d %d %s", h.BaseOffset+int64(r.OffsetDelta), r.Timestamp, r.Key)
			return nil
		})
		if want := "[13] <nil> <nil> 208, 12 999 1, 20 995 5"; err != nil || got != want {
			t.Errorf("%v: %s (%v), want %s", codec, got, err, want)
		}
	}
}

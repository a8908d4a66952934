package gateway

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/notation"
)

func TestALargeValueHasTheSameJSONAsASmallOne(t *testing.T) {
	for _, piece := range []string{"x", "€😀\u2028\"\\\n\x00<", "\xff"} {
		large := bytes.Repeat([]byte(piece), largeValue+1)
		m := &notation.Message{Key: []byte(`,"value":"`), Value: large, Headers: []notation.MessageHeader{{Value: []byte{}}, {Value: []byte{0xff}}}}
		want := bytes.TrimSpace(marshal(notation.NewRecord(m)))
		m.Value = standIn(large)
		it := newItem(notation.NewRecord(m), large)
		if got := it.appendTo(nil); !bytes.Equal(got, want) || it.size < len(want) {
			t.Errorf("%q: %d bytes were predicted for %d: %.200s", piece, it.size, len(want), got)
		}
	}
}

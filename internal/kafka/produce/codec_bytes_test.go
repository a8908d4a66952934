package produce

import (
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestOnlyValidCodecsAreCounted(t *testing.T) {
	withAttributes := func(low byte) []byte { return append(make([]byte, attributesAt), low) }
	for name, c := range map[string]struct {
		batch []byte
		want  record.Codec
		valid bool
	}{
		"uncompressed":       {withAttributes(0), record.None, true},
		"transactional zstd": {withAttributes(0x14), record.Zstd, true},
		"unknown codec":      {withAttributes(7), 7, false},
		"truncated":          {make([]byte, attributesAt), -1, false},
	} {
		if got := codecOf(c.batch); got != c.want || got.Valid() != c.valid {
			t.Errorf("%s: the codec is %d, want %d", name, got, c.want)
		}
		newCodecBytes().count(c.batch) // An invalid codec must not be used as an index.
	}
}

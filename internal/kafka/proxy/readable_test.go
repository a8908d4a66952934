package proxy

import "testing"

func FuzzReadable(f *testing.F) {
	f.Add(encodeReadable([]Readable{{5, 7}, {1 << 60, 0}}))
	f.Add(EncodeLogStarts([]int64{-1, 0, 1 << 40}))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if replicas, err := DecodeReadable(b); err == nil {
			again, err := DecodeReadable(encodeReadable(replicas))
			if err != nil || len(again) != len(replicas) {
				t.Fatalf("%d replicas become %d: %v", len(replicas), len(again), err)
			}
		}
		for n := range 3 {
			if starts, err := decodeLogStarts(b, n); err == nil && len(starts) != n {
				t.Fatalf("%d log starts, want %d", len(starts), n)
			}
		}
	})
}

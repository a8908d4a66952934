package client

import (
	"errors"
	"slices"
	"testing"
)

func TestCountingBackReadsLittleOfALongLog(t *testing.T) {
	const gap = 3_000_000_000
	for name, offsetOf := range map[string]func(i int64) int64{
		"dense":     func(i int64) int64 { return i },
		"compacted": func(i int64) int64 { return i * 777 },
		"restored":  func(i int64) int64 { return i + i/499_997*gap },
	} {
		offsets := make([]int64, 500_000)
		for i := range offsets {
			offsets[i] = offsetOf(int64(i))
		}
		log := Extent{End: offsets[len(offsets)-1] + 1}

		for _, n := range []int{1, 3, 4, 100, 2000} {
			steps, read := 0, 0
			count := func(in Extent, most int64) (int64, int64, error) {
				from, _ := slices.BinarySearch(offsets, in.Start)
				to, _ := slices.BinarySearch(offsets, in.End)
				to = min(to, from+int(most))
				steps++
				read += to - from
				return int64(to - from), offsets[max(to-1, 0)], nil
			}

			at, inside, err := move(count, log, log.End, int64(-n))
			if at != offsets[len(offsets)-n] || !inside || err != nil || steps > 70 || read > 32*(2*n+1000) {
				t.Errorf("%s, %d: offset %d, %v, %v, after %d steps and %d records", name, n, at, inside, err, steps, read)
			}
		}
	}
}

func TestTheFirstOffsetAfterCorruptRecordsIsInNoGap(t *testing.T) {
	const intact = 500
	count := func(in Extent, most int64) (n, last int64, _ error) {
		if in.Start < intact {
			return 0, 0, errors.New("corrupt")
		}
		return 1, in.Start, nil
	}

	if gap, err := findGap(count, intact, Extent{End: 2 * leastGap}); gap != (Extent{}) || err != nil {
		t.Errorf("got %v, %v", gap, err)
	}
}

package remote

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestWhenAnObjectIsDue(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(1_000_000 + int64(ms)) }

	for name, c := range map[string]struct {
		progress progress
		want     int
	}{
		"it is open":                  {progress{opened: at(0)}, 250},
		"it is too small":             {progress{closed: at(250), skipped: true}, 250},
		"all followers have answered": {progress{closed: at(250), firstConfirmed: at(500), finished: true}, 250},
		"nobody has confirmed":        {progress{closed: at(250)}, 1250},
		"one has confirmed":           {progress{closed: at(250), firstConfirmed: at(550)}, 750},
		"one has confirmed late":      {progress{closed: at(250), firstConfirmed: at(1200)}, 1250},
	} {
		if got := c.progress.due(&DefaultLimits); !got.Equal(at(c.want)) {
			t.Errorf("%s: due after %v", name, got.Sub(at(0)))
		}
	}
}

// A history has an x for each failure, and a dot for each success.
func TestWhenABreakerIsOpen(t *testing.T) {
	nine := strings.Repeat(".", 9)
	ten := nine + "."
	for history, wantOpen := range map[string]bool{
		"": false, "xx": false, "xx.xx.xx": false, "xxx": true,
		"xxx" + nine: true, "xxx" + nine + ".": false, "xxx" + nine + "x" + nine: true, "xxx" + nine + ".xx": false,
		// A relapse needs 40 successes, unless the breaker has been closed for 20.
		"xxx" + ten + "xxx" + ten: true, "xxx" + ten + "xxx" + strings.Repeat(ten, 4): false, "xxx" + ten + ten + ten + "xxx" + ten: false,
	} {
		var b breaker
		for _, event := range history {
			var result error
			if event == 'x' {
				result = errors.New("failed")
			}
			b = b.after(result)
		}

		if open := b.cause != nil; open != wantOpen {
			t.Errorf("after %q, open is %v", history, open)
		}
	}
}

func TestFollowersOfTheSameBatchesShareASection(t *testing.T) {
	batches := []gathered{
		{records: []byte("first"), followers: []int32{2, 3}},
		{records: []byte("second"), followers: []int32{3, 2, 4}},
		{records: []byte("third"), followers: []int32{5}},
	}
	sections, size := layOut(batches, &Limits{})
	data, key, err := seal(sections, size)
	if err != nil || int64(len(data)) != size || strings.Contains(string(data), "second") {
		t.Fatalf("the object has %d of %d bytes: %q, %v", len(data), size, data, err)
	}

	got := map[int32]string{}
	for _, s := range sections {
		records, err := unseal(data[s.from:s.from+s.size], key)
		if err != nil {
			t.Fatal(err)
		}
		for _, node := range s.nodes {
			got[node] = string(records)
		}
	}
	if len(sections) != 3 || got[2] != "firstsecond" || got[3] != "firstsecond" || got[4] != "second" || got[5] != "third" {
		t.Errorf("%d sections have %v", len(sections), got)
	}
}

func TestWhichDownloadsPay(t *testing.T) {
	for name, c := range map[string]struct {
		bytes     []int // for each follower
		downloads int
	}{
		"two followers of 150 kB":  {[]int{150_000, 150_000}, 2},
		"two followers of 140 kB":  {[]int{140_000, 140_000}, 0},
		"one follower of 150 kB":   {[]int{150_000}, 0},
		"a large and a tiny share": {[]int{1_000_000, 5_000}, 1},
		"many small shares":        {slices.Repeat([]int{20_000}, 20), 0},
	} {
		var batches []gathered
		for node, bytes := range c.bytes {
			batches = append(batches, gathered{records: make([]byte, bytes), followers: []int32{int32(node)}})
		}

		if sections, _ := layOut(batches, &DefaultLimits); len(sections) != c.downloads {
			t.Errorf("%s: %d downloads", name, len(sections))
		}
	}
}

// A history has an object for each second: an x for one that was too small, and a dot for one that has paid.
func TestWhenSmallBatchesAreNotHeld(t *testing.T) {
	for history, want := range map[string]bool{"": false, "xx": false, "xx.xx": false, "xxx": true, "xxxx": true, "xxx.": false} {
		var r rest
		now := time.Unix(1_000_000, 0)
		for _, event := range history {
			now = now.Add(time.Second)
			r = r.after(event == '.', now, &DefaultLimits)
		}

		if got := r.excludes(16<<10, now, &DefaultLimits); got != want {
			t.Errorf("after %q, a small batch is excluded: %v", history, got)
		}
		if r.excludes(200_000, now, &DefaultLimits) || r.excludes(1, now.Add(DefaultLimits.RestTime), &DefaultLimits) {
			t.Errorf("after %q, a large or a much later batch is excluded", history)
		}
	}
}

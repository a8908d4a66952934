package client

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestPositions(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	log := Extent{Start: 100, End: 200}
	for text, want := range map[string]int64{ // in this test, 150 is the first record at or after any time
		"start": 100, "earliest": 100, "end": 200, "latest": 200, "120": 120, "200": 200, "7": 100, "0": 100,
		"+10": 110, "+100": 200, "-10": 190, "-1000": 100, "@9000": 150, "1h": 150, "-2h30m": 150, "1970-01-01T00:00:05Z": 150,
		"1970-01-01": 150, "today": 150, "yesterday": 150, "2 hours ago": 150,
	} {
		p, err := ParsePosition(text, now)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got, inside := p.In(log, 150, now); got != want || !inside {
			t.Errorf("%s is %d, inside %v; want %d", text, got, inside, want)
		}
	}
	for text, inside := range map[string]bool{"201": false, "5000": false, "+101": false, "+9223372036854775807": false,
		"1h": true, "@1": true, "@10000000": true, "@99000000": false, "1970-01-02T00:00:00Z": false} { // no record is at or after these times
		if p, err := ParsePosition(text, now); err != nil {
			t.Error(err)
		} else if got, in := p.In(log, -1, now); got != 200 || in != inside {
			t.Errorf("%s is %d, inside %v; want 200, %v", text, got, in, inside)
		}
	}
	if p, _ := ParsePosition("1h", now); p.Milli() != 10_000_000-3_600_000 {
		t.Errorf("an hour ago is %d", p.Milli())
	}
	if p, _ := ParsePosition("@99000000", now); p.IsTime() {
		if at, inside := p.In(log, 170, now); at != 170 || !inside {
			t.Errorf("the place of a record from the future is %d, inside %v", at, inside)
		}
	}
	for _, text := range []string{"", "last week", "tomorrow", "@x", "@-5", "1.5", "+x", "2026-13-01", "2026-02-30",
		"18.12.2026", "2026-12-18T25:00", "12:00"} {
		if _, err := ParsePosition(text, now); err == nil {
			t.Errorf("%q passed for a position", text)
		}
	}
}

// A time without a zone is in that of this machine, and the command says so.
func TestTimesAreInTheLocalZoneUnlessTheyNameOne(t *testing.T) {
	berlin := time.FixedZone("CET", 3600)
	now := time.Date(2026, 12, 22, 0, 30, 0, 0, berlin) // in UTC it is still the 21st
	for text, want := range map[string]string{
		"2026-12-18": "2026-12-17T23:00:00Z", "2026-12-18T15:00": "2026-12-18T14:00:00Z",
		"2026-12-18 15:00": "2026-12-18T14:00:00Z", "2026-12-18t15:00:01.5": "2026-12-18T14:00:01.5Z",
		"today": "2026-12-21T23:00:00Z", "yesterday": "2026-12-20T23:00:00Z",
		"2026-12-18T15:00Z": "2026-12-18T15:00:00Z", "2026-12-18T15:00:00+02:00": "2026-12-18T13:00:00Z",
		"2026-12-18 15:00 +0200": "2026-12-18T13:00:00Z", "now": "2026-12-21T23:30:00Z",
		"7d": "2026-12-14T23:30:00Z", "1w 1 day ago": "2026-12-13T23:30:00Z",
	} {
		p, err := ParsePosition(text, now)
		if err != nil {
			t.Error(err)
			continue
		}
		if got := time.UnixMilli(p.Milli()).UTC().Format(time.RFC3339Nano); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
		zoned := strings.ContainsAny(text, "Z+w") || text == "7d"
		if (p.ZoneNote() == "") != zoned || !zoned && !strings.Contains(p.ZoneNote(), "+01:00, in this machine's time zone (CET)") {
			t.Errorf("%s: it says %q", text, p.ZoneNote())
		}
	}
}

// A position beyond the records is refused, and the error suggests what was probably meant.
func TestPositionsOutsideTheLogSayWhatWasMeant(t *testing.T) {
	now := time.Date(2026, 12, 18, 12, 0, 0, 0, time.UTC)
	full, short, empty := Extent{Start: 10, End: 100}, Extent{Start: 0, End: 20}, Extent{Start: 0, End: 0}
	for _, tc := range []struct {
		text  string
		later int64
		logs  []Extent
		says  string // empty if the position is accepted
	}{
		{"50", -1, []Extent{full}, ""},
		{"50", -1, []Extent{full, empty}, ""},
		{"50", -1, []Extent{full, short}, "--partition 0)"},
		{"50", -1, []Extent{empty}, "write end"},
		{"101", -1, []Extent{full}, "partition 0 ends at 100"},
		{"1797600000000", -1, []Extent{full}, "For the time 2026-12-18T13:20:00Z write @1797600000000"},
		{"20261218", -1, []Extent{full}, "For that day write 2026-12-18"},
		{"1797600000", -1, []Extent{full}, "write @1797600000000"},
		{"1797600000000000000", -1, []Extent{full}, "write @1797600000000"},
		{"@1797600000", 10, []Extent{full}, "write @1797600000000"}, // seconds
		{"@1797600000", 50, []Extent{full}, ""},                     // there are records of 1970
		{"@1797400000000", 10, []Extent{full}, ""},
		{"@1797600000000000", -1, []Extent{full}, "write @1797600000000"},
		{"2036-01-01T00:00:00Z", -1, []Extent{full}, "write end"},
		{"3h", -1, []Extent{full}, ""},
	} {
		p, err := ParsePosition(tc.text, now)
		if err != nil {
			t.Errorf("%s: %v", tc.text, err)
			continue
		}
		f := TopicPosition{Topic: "t", Text: tc.text, Pos: p}
		for i, log := range tc.logs {
			at := PartitionPosition{Partition: int32(i), Log: log}
			at.At, at.Inside = p.In(log, tc.later, now)
			f.All = append(f.All, at)
		}
		err = f.Check(PartitionPosition.Safe)
		if tc.says == "" && err != nil || tc.says != "" && (err == nil || !strings.Contains(err.Error(), tc.says)) {
			t.Errorf("%s in %v: %v; want %q", tc.text, tc.logs, err, tc.says)
		}
	}
}

// After a start, a partition may have no leader for a moment, so the request is repeated. Other
// errors are reported at once.
func TestOffsetsAreAskedForUntilThereIsALeader(t *testing.T) {
	for name, tc := range map[string]struct {
		errs  []error
		asked int
	}{
		"no leader at first":      {[]error{kerr.LeaderNotAvailable, kerr.NotLeaderForPartition, nil}, 3},
		"what does not pass":      {[]error{kerr.TopicAuthorizationFailed, nil}, 1},
		"known at the first call": {[]error{nil}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			asked := 0
			listed, err := settled(t.Context(), time.Hour, func() (kadm.ListedOffsets, error) {
				asked++
				return kadm.ListedOffsets{"t": {0: {Topic: "t", Offset: 7, Err: tc.errs[asked-1]}}}, nil
			})
			if o, _ := listed.Lookup("t", 0); err != nil || asked != tc.asked || o.Err != tc.errs[asked-1] {
				t.Errorf("asked %d times: %+v, %v", asked, listed, err)
			}
		})
	}
}

// The client fails the whole call, not a partition, if the metadata name no leader to ask, or one
// that has just died.
func TestALookupWaitsForAnElection(t *testing.T) {
	for _, cause := range []error{kerr.LeaderNotAvailable, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}} {
		calls := 0
		_, err := settled(t.Context(), time.Hour, func() (kadm.ListedOffsets, error) {
			if calls++; calls > 1 {
				return nil, nil
			}
			return nil, &kadm.ShardErrors{Name: "ListOffsets", Errs: []kadm.ShardError{{Err: cause}}}
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func TestALookupSaysThatPartitionsHaveNoLeader(t *testing.T) {
	_, err := settled(t.Context(), 0, func() (kadm.ListedOffsets, error) {
		return nil, &kadm.ShardErrors{Name: "ListOffsets", Errs: []kadm.ShardError{{Err: kerr.LeaderNotAvailable}}}
	})
	if !errors.Is(err, kerr.LeaderNotAvailable) || !strings.HasPrefix(err.Error(), "some partitions have no leader") {
		t.Error(err)
	}
}

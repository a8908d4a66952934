package recordcmd

import (
	"testing"
	"time"
)

func TestTimesOfRecords(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"+2h": "2026-01-31 14:00:00", "+30d": "2026-03-02 12:00:00", "2026-02-01T08:00+01:00": "2026-02-01 07:00:00",
		"@1769860800000": "2026-01-31 12:00:00", "@1769860800": "", "2h": "", "+2": "", "1900-01-01": "",
	} {
		got := ""
		if at, err := parseRecordTime(text, now); err == nil {
			got = at(now).UTC().Format(time.DateTime)
		}
		if got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

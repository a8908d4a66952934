package importer

import (
	"strings"
	"testing"
	"time"
)

// In Java and .NET, M is the month and m the minute.
func TestFormatsThatMixUpMonthAndMinuteAreRefused(t *testing.T) {
	for format, valid := range map[string]bool{"%d/%M/%Y": false, "%Y-%M-%d %H:%m": false, "%F %H:%m": false, "%Y-%M-%d %T": false,
		"%Y%m%d%H%m": false, "%F %H.%m": false, "%d %b %Y %Hh%m": false,
		"%Y-%m": true, "%H:%M %d %b %Y": true, "%F %Hh%M": true, "%F %H": true, "%T %m/%d/%Y": true} {
		if _, err := timeReader(format, time.UTC); (err == nil) != valid {
			t.Errorf("%s: %v", format, err)
		}
	}
}

func TestADateOfTwelveDigitsNamesItsFormat(t *testing.T) {
	for format, want := range map[string]string{"": "--time-format %Y%m%d%H%M", "%Y%m%d%H%M": "2026-12-2"} {
		got, notes, err := preview(t, "id,at\n1,202612281000\n", func(o *Options) { o.TimeColumn, o.TimeFormat = "at", format })
		if err != nil || !strings.Contains(got[0]+notes, want) {
			t.Errorf("%q: %s, %q, %v", format, got, notes, err)
		}
	}
}

package intake

import (
	"testing"
	"time"
)

// In Java and .NET, M is the month and m the minute.
func TestFormatsThatMixUpMonthAndMinuteAreRefused(t *testing.T) {
	for format, sound := range map[string]bool{"%d/%M/%Y": false, "%Y-%M-%d %H:%m": false, "%F %H:%m": false, "%Y-%M-%d %T": false,
		"%Y-%m": true, "%H:%M %d %b %Y": true, "%F %Hh%M": true, "%F %H": true, "%T %m/%d/%Y": true} {
		if _, err := timeReader(format, time.UTC); (err == nil) != sound {
			t.Errorf("%s: %v", format, err)
		}
	}
}

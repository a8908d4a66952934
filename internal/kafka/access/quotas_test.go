package access

import (
	"strings"
	"testing"
	"time"
)

// The wall clock may be set back by an hour, and a client that has used up its quota must not wait
// for an hour then.
func TestAPauseHasTheMonotonicClock(t *testing.T) {
	var p pause
	p.extend(time.Now().Add(time.Hour))
	if s := p.until.Load().String(); !strings.Contains(s, " m=") {
		t.Errorf("the pause ends at %s, by the wall clock only", s)
	}
}

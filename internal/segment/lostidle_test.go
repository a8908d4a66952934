package segment

import (
	"errors"
	"testing"
)

// The active file of an idle log is closed, and then lost. A repair seals and flushes it.
func TestALostIdleFileIsRebuilt(t *testing.T) {
	o, mem, _ := plainFiles(t)
	l := o.open()
	defer closeLog(t, l)
	flush(t, l)
	s := l.activeLocked()
	s.closeIdle()
	if err := mem.Remove(s.log.Path()); err != nil {
		t.Fatal(err)
	}
	r, err := l.Rebuild(s.base, s.end)
	if err != nil {
		t.Fatal(err)
	}
	for at := s.base; at < s.end; at++ {
		err = errors.Join(err, r.Append(batchesAt(t, at)[0]))
	}
	if err = errors.Join(err, r.Commit()); err != nil {
		t.Fatal(err)
	}
	flush(t, l)
}

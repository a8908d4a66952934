package segment

import "testing"

// Files are removed while the log has them open. The scrubber saves their batches, and later
// appends do not go to a file without a name.
func TestTheScrubberSavesRemovedFilesThatAreOpen(t *testing.T) {
	o, mem, _ := plainFiles(t)
	l := o.open()
	scrub(t, l) // opens the files
	for _, s := range l.segs {
		if err := mem.Remove(s.log.path()); err != nil {
			t.Fatal(err)
		}
	}
	if lost := scrub(t, l).Lost; len(lost) > 0 {
		t.Errorf("the scrubber finds %+v", lost)
	}
	if err := l.Append(batchesAt(t, l.EndOffset())[0]); err != nil {
		t.Fatal(err)
	}
	flush(t, l)
	end := l.EndOffset()
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	if lost := scrub(t, l).Lost; l.StartOffset() != 0 || l.EndOffset() != end || len(lost) > 0 {
		t.Errorf("after a restart the log has [%d, %d) without %+v, want [0, %d)", l.StartOffset(), l.EndOffset(), lost, end)
	}
}

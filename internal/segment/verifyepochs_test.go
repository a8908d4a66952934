package segment

import "testing"

// A flush has written the leader epochs for a later log start, and the process is killed before a
// checkpoint has this start. The restart cuts the log below it, so that no saved epoch is left. The
// offline check must not take the batches with these epochs for damaged.
func TestTheOfflineCheckAcceptsBatchesBelowTheSavedEpochs(t *testing.T) {
	d := newFilled(t, 0, 0)
	fill(t, d.l, 2, 1)
	fill(t, d.l, 2, 2)
	d.durable = flush(t, d.l)
	fill(t, d.l, 2, 2)
	d.l.SetStartOffset(d.l.EndOffset())
	flush(t, d.l)
	d.disk.Kill()
	d.open()
	if err := d.l.CutTail(d.durable); err != nil {
		t.Fatal(err)
	}
	closeLog(t, d.l)
	if rep, err := VerifyDir(d.disk, "/log", 0, d.durable); err != nil || !rep.Sound() {
		t.Errorf("%v, %+v", err, rep)
	}
}

package record

import (
	"errors"
	"testing"
)

func TestMarkerIsReadAsItWasWritten(t *testing.T) {
	for _, m := range []Marker{
		{ProducerID: 7, ProducerEpoch: 3, Commit: true, CoordinatorEpoch: 9, Number: 1_700_000_000_000, First: 41, Stable: 40},
		{ProducerID: 7, ProducerEpoch: 32766, First: -1},
	} {
		b, err := m.Batch(1_700_000_000_123)
		if err != nil {
			t.Fatal(err)
		}
		h, err := Check(b)
		if err != nil || !h.IsControl() || !h.IsTransactional() || h.Count != 1 || h.BaseSequence != NoSequence {
			t.Errorf("batch %+v, %v", h, err)
		}
		if got, err := ParseMarker(b); err != nil || got != m {
			t.Errorf("got %+v, %v, want %+v", got, err, m)
		}
	}
}

func TestOtherBatchesAreNoMarkers(t *testing.T) {
	plain, err := NewBuilder().Add(1, []byte("key"), []byte("value")).Build()
	if err != nil {
		t.Fatal(err)
	}
	kafkas := NewBuilder() // without the header
	kafkas.Control, kafkas.Transactional = true, true
	other, err := kafkas.Add(1, []byte{0, 0, 0, 1}, []byte{0, 0, 0, 0, 0, 1}).Build()
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range [][]byte{plain, other} {
		if m, err := ParseMarker(b); !errors.Is(err, ErrInvalid) {
			t.Errorf("got %+v, %v", m, err)
		}
	}
}

package capacity

import "testing"

func TestBlocksThatAreReadInTurnShareTheirMemory(t *testing.T) {
	r := Read{Limit: NewLimit(nil, 100)}
	for range 50 {
		if !r.Reserve(5) || !r.Reserve(10) {
			t.Fatal("the only fetch was denied")
		}
	}
	if used := r.Limit.InUse(); used != 20 {
		t.Errorf("blocks of up to 10 bytes hold %d", used)
	}
	if r.Release(); r.Limit.InUse() != 0 {
		t.Errorf("%d bytes are left", r.Limit.InUse())
	}
}

package record

import (
	"errors"
	"testing"
)

func TestALargerBudgetAdmitsNoLargerBatch(t *testing.T) {
	defer SetMemory(memory.Size())
	SetMemory(8 * defaultMemory)
	if err := acquireMemory(defaultMemory + 1); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
}

package gateway

import (
	"errors"
	"net/http"
	"testing"
)

func TestOnlyAJobThatNoTakeCanDeliverLosesAnAttempt(t *testing.T) {
	tooLarge := Refuse(http.StatusRequestEntityTooLarge, "too large")
	for name, c := range map[string]struct {
		err       error
		collected int
		want      bool
	}{
		"the response is full":       {errFull, 3, false},
		"memory is short":            {errBudgetExhausted, 0, false},
		"the worker has left":        {errStopping, 0, false},
		"access was revoked":         {Refuse(http.StatusForbidden, "denied"), 0, false},
		"too large beside others":    {tooLarge, 1, false},
		"too large by itself":        {tooLarge, 0, true},
		"its batch can't be decoded": {errors.New("invalid"), 0, true},
	} {
		if got := undeliverable(c.err, c.collected); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

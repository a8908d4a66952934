package registry

import (
	"errors"
	"testing"
)

func TestWhenARequestIsSentAgain(t *testing.T) {
	lost := errors.New("no quorum")
	tests := []struct {
		name, method string
		answer       *answer
		retry        bool
		code         int
	}{
		{"a result", "DELETE", answerOf(1), false, 0},
		{"a refusal", "GET", failed(errNoSchema, true), false, noSchema},
		{"a registration that may be written", "POST", failed(lost, true), true, 0},
		{"a deletion that is not written", "DELETE", failed(lost, false), true, 0},
		{"a deletion that may be written", "DELETE", failed(lost, true), false, timedOut},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			retry, err := decideRetry(test.answer, test.method)
			wantCode(t, err, test.code)
			if retry != test.retry {
				t.Errorf("retry is %v", retry)
			}
		})
	}
}

package fetch

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/kafka/request"
)

func TestConfirmWait(t *testing.T) {
	for _, c := range []struct {
		proxyMode     bool
		maxWait, want time.Duration
	}{
		{false, -time.Second, minConfirmWait},
		{false, 0, minConfirmWait},
		{false, 500 * time.Millisecond, 500 * time.Millisecond},
		{false, time.Minute, request.ConfirmTimeout},
		{true, 0, request.ConfirmTimeout},
		{true, time.Minute, request.ConfirmTimeout},
	} {
		if got := confirmWait(c.proxyMode, c.maxWait); got != c.want {
			t.Errorf("proxy mode %t with a maximum wait of %v: %v, want %v", c.proxyMode, c.maxWait, got, c.want)
		}
	}
}

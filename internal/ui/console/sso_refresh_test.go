package console

import (
	"context"
	"net/http"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A browser cancels its request when the person follows another link.
func TestSSOSurvivesARequestThatIsCanceledDuringARefresh(t *testing.T) {
	s := serveSSO(t, 2)
	s.provider.Set(expired)
	s.signIn()
	poll.NoError(t, bound, func() error { return s.all[0].Reaches(2) })
	poll.NoError(t, bound, func() error { return s.all[1].Reaches(1) })
	sealed := s.cookies()[0].Value
	number := (&Console{node: s.node}).openSSO(sealed).Number
	forwarder := s.all[(number+1)%2]

	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	s.provider.Set(tokenstest.Options{OnRefresh: leave})
	_, _ = forwarder.RouteRefresh(ctx, number, []byte(sealed))
	s.expect("/account", http.StatusOK, "User:ann")
	if n := s.provider.Refreshes.Load(); n != 1 {
		t.Errorf("the refresh token was used %d times", n)
	}
}

package monitoring

import (
	"context"
	"errors"
	"net/http"
	"os"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
)

// singleRestarts are the alerts that a slow restart of the single server raises.
var singleRestarts = []string{"ChronikNodeDown", "ChronikTableFails", "ChronikTableWriterDown"}

// issuerFlags make a server accept the tokens of an issuer.
func issuerFlags(issuer *tokenstest.Provider) []string {
	return []string{
		"--kafka-config", config.OAuthKeys + "=" + issuer.Config().URL,
		"--kafka-config", config.OAuthIssuer + "=" + tokenstest.Issuer,
		"--kafka-config", config.OAuthAudience + "=" + tokenstest.Audience,
	}
}

// restartWithoutIssuer restarts the single server without the files in lost. Its issuer fails until end is called.
func (r *run) restartWithoutIssuer(ctx context.Context, lost []string) (end func() error, err error) {
	r.issuer.Answer(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	end = func() error {
		r.issuer.Answer(nil)
		return nil
	}

	err = r.single.Terminate(ctx)
	for _, file := range lost {
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil {
		return nil, err
	}
	return end, r.single.StartAndAwait(ctx)
}

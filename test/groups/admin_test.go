package groups

import (
	"net/http"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// Metrics name all topics, and the provider may know anybody. So other tokens than those of super users are not enough.
func TestSuperUsersByGroupReadMetricsAndProfiles(t *testing.T) {
	c := start(t, 1, func(cfg *config.Node) {
		cfg.TrustLocal = false
		cfg.MetricsAccess = config.ForUsers
	})
	for _, p := range []struct {
		who, token string
		want       int
	}{
		{"a super user", c.token("ann", "admins"), http.StatusOK},
		{"a former super user", c.tokenUntil(time.Now().Add(-time.Second), "ann", "admins"), http.StatusUnauthorized},
		{"another user", c.token("ann", "payments"), http.StatusUnauthorized},
	} {
		for _, path := range []string{"/metrics", "/debug/pprof/"} {
			if status, _, err := c.send("GET", c.nodes[0].AdminAddr()+path, "*/*", p.token, ""); status != p.want {
				t.Errorf("%s at %s: status %d, %v", p.who, path, status, err)
			}
		}
	}
}

package conformance

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// What a user may do, and what it learns of the rest, must be what Kafka's StandardAuthorizer
// allows, except for the differences in allowed_access.go.
func TestPermissionsAreKafkas(t *testing.T) {
	t.Parallel()
	admins := filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("admin:admin-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	nodes := chronik(t, patience/4, func(cfg *config.Node) {
		cfg.KafkaAddr, cfg.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", admins
		cfg.Kafka[config.AuthorizerMode], cfg.Kafka[config.SASLMechanisms] = config.AuthorizerEnforce, "PLAIN"
	})
	c, err := connectLimited(nodes[0].KafkaAddr(), "\x00admin\x00admin-secret", nodes[0].KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	answersAre(t, c, accessAPIs(), filepath.Join("testdata", "access"), allowedAccess)
}

package cli

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/recordcmd"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// emptyRegistry counts its requests, and those with a password.
type emptyRegistry struct {
	addr             string
	requests, logins atomic.Int32
}

// twoRegistries starts the registry of the profile in use, which is called prod, and another.
func twoRegistries(t *testing.T) (prod, other *emptyRegistry) {
	prod, other = &emptyRegistry{}, &emptyRegistry{}
	for _, g := range []*emptyRegistry{prod, other} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if g.requests.Add(1); r.Header.Get("Authorization") != "" {
				g.logins.Add(1)
			}
			_, _ = io.WriteString(w, "[]")
		}))
		t.Cleanup(s.Close)
		g.addr = s.Listener.Addr().String()
	}
	for _, variable := range []string{session.BrokersVariable, session.ProfileVariable, session.RegistryVariable} {
		t.Setenv(variable, "")
	}
	t.Setenv(profile.DirVariable, t.TempDir())
	if err := cmp.Or(profile.Save("prod", profile.Profile{Brokers: prod.addr, Registry: prod.addr, User: "ann",
		Password: "sesame"}), profile.Use("prod")); err != nil {
		t.Fatal(err)
	}
	return prod, other
}

func runQuietly(cmd *cobra.Command, args string) error {
	cmd.SetArgs(strings.Fields(args))
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	return cmd.Execute()
}

func TestAProfileStaysAwayFromAnotherRegistry(t *testing.T) {
	prod, other := twoRegistries(t)
	if err := runQuietly(recordcmd.SchemaCommand(), "list --timeout 1m --registry "+other.addr); err != nil || other.logins.Load() > 0 {
		t.Errorf("the other registry got the password %d times: %v", other.logins.Load(), err)
	}
	if err := runQuietly(recordcmd.ConsumeCommand(), "t --timeout 1s --registry "+other.addr); err == nil || !strings.Contains(err.Error(), "--profile prod") {
		t.Errorf("with the profile's brokers and another registry: %v", err)
	}
	t.Setenv(session.RegistryVariable, other.addr)
	if err := runQuietly(recordcmd.SchemaCommand(), "list --timeout 1m"); err != nil || prod.requests.Load() > 0 {
		t.Errorf("a command for the other registry made %d requests to the profile's: %v", prod.requests.Load(), err)
	}
	if err := runQuietly(recordcmd.SchemaCommand(), "list --timeout 1m --profile prod"); err != nil || prod.logins.Load() == 0 {
		t.Errorf("the profile's registry got no password: %v", err)
	}
}

// A script that sets one of the variables may be started in a shell that has the other.
func TestVariablesThatNameTwoClustersAreRefused(t *testing.T) {
	prod, other := twoRegistries(t)
	t.Setenv(session.ProfileVariable, "prod")
	t.Setenv(session.BrokersVariable, other.addr)
	if err := runQuietly(topicCommand(), "delete t --execute --timeout 1s"); err == nil || !strings.Contains(err.Error(), "--profile prod") {
		t.Errorf("the script's cluster is %s: %v", other.addr, err)
	}
	t.Setenv(session.BrokersVariable, prod.addr)
	if err := runQuietly(recordcmd.SchemaCommand(), "list --timeout 1m"); err != nil {
		t.Errorf("with variables that agree: %v", err)
	}
}

func TestVariablesThatNameTwoRegistriesAreRefused(t *testing.T) {
	_, other := twoRegistries(t)
	t.Setenv(session.ProfileVariable, "prod")
	t.Setenv(session.RegistryVariable, other.addr)
	if err := runQuietly(recordcmd.SchemaCommand(), "list --timeout 1m"); err == nil || other.requests.Load() > 0 {
		t.Errorf("a command for prod made %d requests to the other registry: %v", other.requests.Load(), err)
	}
	if err := runQuietly(recordcmd.SchemaCommand(), "list --timeout 1m --registry "+other.addr); err != nil {
		t.Errorf("with the flag: %v", err)
	}
}

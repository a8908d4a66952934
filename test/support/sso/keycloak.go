package sso

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"golang.org/x/oauth2"
)

//go:embed keycloak.sh
var script string

// Keycloak is the Provider that keycloak.sh describes.
type Keycloak struct{ *process }

// NewKeycloak returns a provider with a free port, which is not started yet.
func NewKeycloak(t testing.TB) Provider {
	return &Keycloak{newProcess(t, "/realms/company", "-c", script, "keycloak.sh")}
}

// Scopes implements Provider.
func (k *Keycloak) Scopes() string { return "profile,email" }

// admin sends a request to the realm's admin API. For GET it returns the id of the first result.
func (k *Keycloak) admin(method, path string, body any) (id string) {
	k.t.Helper()
	login := oauth2.Config{ClientID: "admin-cli", Endpoint: oauth2.Endpoint{TokenURL: k.url("/realms/master/protocol/openid-connect/token")}}
	token, err := login.PasswordCredentialsToken(k.t.Context(), "admin", "admin")
	k.must(err)
	text, err := json.Marshal(body)
	k.must(err)
	req, err := http.NewRequestWithContext(k.t.Context(), method, k.url("/admin/realms/company"+path), bytes.NewReader(text))
	k.must(err)
	req.Header.Set("Content-Type", "application/json")
	token.SetAuthHeader(req)
	res, err := (&http.Client{Timeout: time.Minute}).Do(req)
	k.must(err)
	defer res.Body.Close()
	if res.StatusCode >= http.StatusMultipleChoices {
		k.t.Fatalf("%s %s: %s", method, path, res.Status)
	}
	if method != http.MethodGet {
		return ""
	}
	var found []struct{ ID string }
	k.must(json.NewDecoder(res.Body).Decode(&found))
	if len(found) == 0 {
		k.t.Fatalf("%s finds nothing", path)
	}
	return found[0].ID
}

// ReplaceKey makes a new signing key, and withdraws the realm's first one.
func (k *Keycloak) ReplaceKey() {
	old := k.admin(http.MethodGet, "/components?name=rsa-generated", nil)
	k.admin(http.MethodPost, "/components", map[string]any{"name": "next", "providerId": "rsa-generated",
		"providerType": "org.keycloak.keys.KeyProvider", "config": map[string][]string{"priority": {"200"}}})
	k.admin(http.MethodDelete, "/components/"+old, nil)
}

func (k *Keycloak) userPath(user string) string {
	return "/users/" + k.admin(http.MethodGet, "/users?exact=true&username="+user, nil)
}

// RemoveMember takes a user out of a group.
func (k *Keycloak) RemoveMember(user, group string) {
	id := k.admin(http.MethodGet, "/groups?exact=true&search="+group, nil)
	k.admin(http.MethodDelete, fmt.Sprintf("%s/groups/%s", k.userPath(user), id), nil)
}

// EndSessions logs a user out at the provider.
func (k *Keycloak) EndSessions(user string) {
	k.admin(http.MethodPost, k.userPath(user)+"/logout", nil)
}

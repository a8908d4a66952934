package sso

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// reply is a provider's response to a request that must have the form field needs.
type reply struct {
	needs  string
	status int
	body   string
}

// scripted starts a provider that sends the replies in order.
func scripted(t *testing.T, replies []reply) Provider {
	var next atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.Method == http.MethodGet {
			fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": %[1]q, "token_endpoint": %[1]q, "device_authorization_endpoint": %[1]q}`, "http://"+r.Host)
			return
		}
		i := int(next.Add(1)) - 1
		if i >= len(replies) || r.FormValue(replies[i].needs) == "" {
			t.Errorf("request %d is unexpected: %v", i, r.Form)
			return
		}
		w.WriteHeader(replies[i].status)
		fmt.Fprint(w, replies[i].body)
	}))
	t.Cleanup(server.Close)
	return Provider{Issuer: server.URL, ClientID: "cli", ClientSecret: "sesame", Scopes: []string{"openid"}}
}

func TestTheDeviceFlowWithProvidersDialects(t *testing.T) {
	long.Test(t)
	const code = `{"device_code": "d", "user_code": "CODE", "verification_uri": "https://login.test", "interval": 1, "expires_in": 600}`
	// The provider's clock is decades away from ours.
	granted := `{"access_token": "opaque", "id_token": "h.` + base64.RawURLEncoding.EncodeToString([]byte(`{"iat": 1000, "exp": 4600}`)) + `.s"}`
	start := reply{"scope", 200, code}
	rejected := func(status int, code string) reply {
		return reply{"client_id", status, `{"error": "` + code + `", "error_description": "sesame"}`}
	}
	for _, c := range []struct {
		name, failure string
		replies       []reply
	}{
		{"Google", "", []reply{{"scope", 200, strings.Replace(code, "_uri", "_url", 1)}, rejected(428, "authorization_pending"), {"client_secret", 200, granted}}},
		{"Keycloak with PKCE", "", []reply{rejected(400, "invalid_request"), {"code_challenge", 200, code}, {"code_verifier", 200, granted}}},
		{"outage", "", []reply{start, rejected(502, ""), {"device_code", 200, granted}}},
		{"Entra ID declines", "was denied", []reply{start, rejected(400, "authorization_declined")}},
		{"expired", "code expired", []reply{start, rejected(400, "expired_token")}},
		{"flow is off", "Allow the device flow", []reply{rejected(400, "unauthorized_client")}},
		{"no ID token", "no ID token", []reply{start, {"device_code", 200, `{"access_token": "opaque"}`}}},
		{"escape sequence", "no valid address", []reply{{"scope", 200, strings.Replace(code, "CODE", `\u001b[2J`, 1)}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			shown := ""
			tokens, err := scripted(t, c.replies).Authorize(t.Context(), func(address, code string) { shown = address + " " + code })
			if c.failure != "" {
				if err == nil || !strings.Contains(err.Error(), c.failure) || strings.Contains(err.Error(), "sesame") {
					t.Errorf("got %v, want %q", err, c.failure)
				}
			} else if err != nil || shown != "https://login.test CODE" || time.Until(tokens.Expires).Round(time.Hour) != time.Hour {
				t.Errorf("showed %q, and got %+v, %v", shown, tokens, err)
			}
		})
	}
}

func TestConsoleURL(t *testing.T) {
	for typed, want := range map[string]string{
		"Chronik.test": "https://chronik.test", "https://ann:pw@h.test:9644/chronik/?a#b": "https://h.test:9644/chronik",
		"http://localhost:1/": "http://localhost:1", "http://h.test": "", "https://": "", "two words": "",
	} {
		if u, err := ConsoleURL(typed); (err != nil) != (want == "") || err == nil && u.String() != want {
			t.Errorf("%q gives %v, %v", typed, u, err)
		}
	}
}

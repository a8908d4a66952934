package tokens_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
)

func TestClaimsGiveGroupsOrRefuseTheToken(t *testing.T) {
	p := tokenstest.New(t)
	for _, c := range []struct{ userClaim, groupsClaim, claims, want string }{
		{"sub", "", `"groups":7,"hasgroups":true`, "[] false"},
		{"sub", "groups", `"groups":["b","/a b","B","b",""]`, "[Group:/a b Group:B Group:b] false"},
		{"sub", "groups", `"groups":"a,b"`, "[Group:a,b] false"},
		{"sub", "groups", `"groups":[]`, "[] false"},
		{"sub", "groups", `"groups":null`, "[] true"},
		{"sub", "groups", `"Groups":["a"]`, "[] true"},
		{"sub", "realm.roles", `"realm":{"roles":["a"]}`, "[Group:a] false"},
		{"sub", "realm.roles", `"realm":{"roles":["a"]},"realm.roles":["b"]`, "[Group:b] false"},
		{"sub", "realm.roles", `"realm":"a"`, "[] true"},
		{"sub", "access.my.app.roles", `"access":{"my":{},"my.app":{"roles":["a"]}}`, "[Group:a] false"},
		{"sub", "groups", `"groups":7`, "neither a string nor a list"},
		{"sub", "groups", `"groups":{"a":true}`, "neither a string nor a list"},
		{"sub", "groups", `"groups":["a",null]`, "neither a string nor a list"},
		{"sub", "groups", `"groups":[` + strings.Repeat(`"a",`, 999) + `"a"]`, "[Group:a] false"},
		{"sub", "groups", `"groups":[` + strings.Repeat(`"a",`, 1000) + `"a"]`, "has 1001 groups"},
		{"sub", "groups", `"_claim_names":{"groups":"src1"}`, "only refers"},
		{"sub", "groups", `"_claim_names":{"groups":"src1"},"groups":[]`, "only refers"},
		{"sub", "groups", `"hasgroups":true`, "only refers"},
		{"sub", "roles", `"_claim_names":{"groups":"src1"}`, "only refers"},
		{"sub", "roles", `"_claim_names":{"groups":"src1"},"roles":["a"]`, "[Group:a] false"},
		{"sub", "groups", `"_claim_names":{"address":"src1"}`, "[] true"},
		{"email", "", `"email":"a@b","email_verified":false`, "not verified"},
		{"email", "", `"email":"a@b","email_verified":"false"`, "not verified"},
		{"email", "", `"email":"a@b","email_verified":true`, "[] false"},
		{"email", "", `"email":"a@b"`, "[] false"},
		{"sub", "", `"email":"a@b","email_verified":false`, "[] false"},
	} {
		v, err := fromFile(t, p.File(), func(cfg *tokens.Config) {
			cfg.UserClaim = c.userClaim
			cfg.GroupsClaim = c.groupsClaim
			cfg.VerifiedEmail = true
		})
		claims := tokenstest.Claims("ann", now, time.Minute)
		if err := errors.Join(err, json.Unmarshal([]byte("{"+c.claims+"}"), &claims)); err != nil {
			t.Fatal(err)
		}
		token, err := v.Check(t.Context(), p.Token(claims), now)
		got := fmt.Sprint(err)
		if !errors.Is(err, tokens.ErrToken) {
			got = fmt.Sprint(token.Groups, token.ClaimMissing)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q of %.80s: %s, want %s", c.groupsClaim, c.claims, got, c.want)
		}
	}
}

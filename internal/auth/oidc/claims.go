package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/oauth2"
)

// Claims names the claims that the cluster reads from an ID token.
type Claims struct {
	User string `json:"user,omitempty"`
	// Groups has the groups claim, and any others to which denials apply.
	Groups []string `json:"groups,omitempty"`
}

// RequestClaims returns the parameter that asks for the claims in the ID token, if the provider supports it (OpenID
// Connect Core 1.0, section 5.5). Otherwise a provider may give them only at its UserInfo endpoint (section 5.4).
func (f *Flow) RequestClaims() []oauth2.AuthCodeOption {
	wanted := map[string]any{}
	if f.Claims.User != "" && f.Claims.User != "sub" {
		wanted[f.Claims.User] = nil
	}
	for _, claim := range f.Claims.Groups {
		outermost, _, _ := strings.Cut(claim, ".") // The name may be a path.
		wanted[outermost] = nil
		wanted[claim] = nil
	}
	if f.Provider.ClaimsParameter != true || len(wanted) == 0 {
		return nil
	}

	text, _ := json.Marshal(map[string]any{"id_token": wanted}) // It has only strings.
	return []oauth2.AuthCodeOption{oauth2.SetAuthURLParam("claims", string(text))}
}

// MissedGroups is the error for an ID token that lacks groups which the person has, or may have.
type MissedGroups struct {
	Claim string `json:"claim"`
	// Unknown says why UserInfo could not be read. It is empty if UserInfo has groups in the claim.
	Unknown string `json:"unknown,omitempty"`
}

func (m *MissedGroups) Error() string {
	if m.Unknown != "" {
		return fmt.Sprintf("the ID token lacks the claim %q, and the identity provider's UserInfo endpoint has not confirmed that you "+
			"are in no group (%s). Try again, or have an administrator add the claim to all ID tokens", m.Claim, m.Unknown)
	}
	return fmt.Sprintf("the identity provider gives the claim %q only at its UserInfo endpoint, so you lack your groups' permissions. "+
		"An administrator must add the claim to this client's ID tokens at the provider", m.Claim)
}

// MissedGroups asks the UserInfo endpoint about the groups claims that a response's ID token lacks. It returns nil if no
// group is missed. The cluster can't use the groups from there, since every port verifies only the ID token.
func (f *Flow) MissedGroups(ctx context.Context, issued *oauth2.Token) *MissedGroups {
	id, _ := IDToken(issued)
	var inToken map[string]any
	_ = json.Unmarshal(payloadOf(id), &inToken) // An unreadable token lacks every claim.

	lacking := slices.DeleteFunc(slices.Clone(f.Claims.Groups), func(claim string) bool { return FindClaim(inToken, claim) != nil })
	if len(lacking) == 0 || f.Provider.UserInfoURL == "" {
		return nil
	}

	info, err := f.userInfo(ctx, issued.AccessToken)
	if err != nil {
		return &MissedGroups{Claim: lacking[0], Unknown: fmt.Sprintf("%.200s", err.Error())}
	}

	for _, claim := range lacking {
		value := FindClaim(info, claim)
		list, _ := value.([]any)
		name, _ := value.(string)
		if len(list) > 0 || name != "" {
			return &MissedGroups{Claim: claim}
		}
	}
	return nil
}

// userInfo returns the person's claims. They are not verified, and must never grant anything.
func (f *Flow) userInfo(ctx context.Context, accessToken string) (map[string]any, error) {
	if err := f.Provider.checkEndpoint(f.Provider.UserInfoURL); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, f.Provider.UserInfoURL, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+accessToken)

	res, err := f.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", res.StatusCode)
	}

	body, err := io.ReadAll(io.LimitReader(res.Body, maxDocument))
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(res.Header.Get("Content-Type"), "application/jwt") {
		body = payloadOf(string(body))
	}

	var claims map[string]any
	if err := json.Unmarshal(body, &claims); err != nil {
		return nil, errors.New("the response is encrypted or malformed")
	}
	return claims, nil
}

// FindClaim returns the value of a claim, or nil. The name is tried whole, and then as a path with dots, whose parts may
// have dots of their own.
func FindClaim(claims map[string]any, name string) any {
	if value := claims[name]; value != nil {
		return value
	}
	for i, c := range name {
		if c != '.' {
			continue
		}
		if inner, ok := claims[name[:i]].(map[string]any); ok {
			if value := FindClaim(inner, name[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}

// Package tokens validates SASL/OAUTHBEARER tokens. They are JSON Web Tokens (RFC 7519) that an
// identity provider has signed. The node loads the provider's public keys (RFC 7517) from a file or
// over HTTPS.
//
// Errors name the causes that an operator can fix. These errors must not be sent to clients.
package tokens

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// ed25519Name is the name of jose.EdDSA with an Ed25519 key since RFC 9864.
const ed25519Name = jose.SignatureAlgorithm("Ed25519")

// algorithms are the signature algorithms that are accepted. None of them signs with a key that clients know.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, ed25519Name,
}

// ErrToken matches the error for every token that is refused.
var ErrToken = errors.New("the token is refused")

// ErrExpired also matches the error for a token of the right issuer and audience that has expired.
var ErrExpired = errors.New("it expired")

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrToken, fmt.Errorf(format, args...))
}

// Check validates a token as of the time now, and returns its user, groups and expiry. If none of the known keys has signed
// it, Check waits until the keys are loaded again, unless that has just been done: the provider may have a new key,
// also under the id of an old one.
func (v *Verifier) Check(ctx context.Context, token string, now time.Time) (*auth.Token, error) {
	known := &v.keys.Load().accepted
	groupsClaim := v.groupsClaim()
	if a, ok := known.get(token); ok && a.token.GroupsClaim == groupsClaim && v.checkClaims(a.claims, now) == nil {
		return a.token, nil
	}
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, refuse("it is not a JSON Web Token signed with one of the algorithms %s: %w", names(algorithms), err)
	}
	payload, err := v.verify(ctx, signed)
	if err != nil {
		return nil, err
	}
	var claims claims
	var all map[string]any
	if err := errors.Join(json.Unmarshal(payload, &claims), json.Unmarshal(payload, &all)); err != nil {
		return nil, refuse("its claims can't be read: %w", err)
	}
	user, _ := all[v.cfg.UserClaim].(string)
	if err := v.checkClaims(&claims, now); err != nil {
		return nil, fmt.Errorf("%w (user %.100q)", err, user)
	}
	if err := auth.CheckUserName(user); err != nil {
		return nil, refuse("its claim %q (--oidc-user-claim or %s): %w", v.cfg.UserClaim, config.OAuthUserClaim, err)
	}
	// Amazon Cognito writes this claim as a string.
	if verified := all["email_verified"]; v.cfg.VerifiedEmail && v.cfg.UserClaim == "email" && (verified == false || verified == "false") {
		return nil, refuse("the identity provider has not verified the address %.100q (email_verified)", user)
	}
	groups, missing, err := readGroups(all, groupsClaim)
	if err != nil {
		return nil, refuse("%w (user %.100q)", err, user)
	}
	expires := claims.Expiry.Time()
	content := &auth.Token{
		Identity: auth.Identity{Principal: auth.User(user), Groups: groups},
		Expires:  expires, Until: expires.Add(v.cfg.Skew), GroupsClaim: groupsClaim, ClaimMissing: missing,
		NeedsACLs: v.cfg.LoginsNeedACLs && !v.hasAudience(&claims),
	}
	known.put(token, accepted{&claims, content})
	return content, nil
}

// verify returns the token's payload if the provider has signed it.
func (v *Verifier) verify(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	if payload, _ := v.keys.Load().verify(signed); payload != nil {
		return payload, nil
	}
	failure := v.reload(ctx, v.pause)
	payload, fitting := v.keys.Load().verify(signed)
	switch header := signed.Signatures[0].Protected; {
	case payload != nil:
		return payload, nil
	case fitting:
		return nil, refuse("its signature is wrong")
	case failure != nil:
		return nil, refuse("it was signed with the key %.64q, and the keys could not be loaded: %w", header.KeyID, failure)
	default:
		return nil, refuse("it was signed with the key %.64q by %s, and %s has no such key", header.KeyID, header.Algorithm, v.source())
	}
}

// verify returns the payload if one of the keys has signed it, otherwise nil, and whether there are
// keys that can have made the signature.
func (s *keySet) verify(signed *jose.JSONWebSignature) (payload []byte, fitting bool) {
	header := signed.Signatures[0].Protected
	for _, k := range s.find(header.KeyID, jose.SignatureAlgorithm(header.Algorithm)) {
		var key any = k.Key
		if ed, ok := key.(ed25519.PublicKey); ok {
			key = ed25519Key(ed)
		}
		if payload, err := signed.Verify(key); err == nil {
			return payload, true
		}
		fitting = true
	}
	return nil, fitting
}

// ed25519Key is a key for both names of its algorithm. It implements jose.OpaqueVerifier.
type ed25519Key ed25519.PublicKey

// VerifyPayload implements jose.OpaqueVerifier.
func (k ed25519Key) VerifyPayload(payload, signature []byte, _ jose.SignatureAlgorithm) error {
	if !ed25519.Verify(ed25519.PublicKey(k), payload, signature) {
		return jose.ErrCryptoFailure
	}
	return nil
}

// claims has the JWT claims that every token must have, and the optional nbf.
type claims struct {
	Issuer    string           `json:"iss"`
	Audience  jwt.Audience     `json:"aud"`
	IssuedAt  *jwt.NumericDate `json:"iat"`
	Expiry    *jwt.NumericDate `json:"exp"`
	NotBefore *jwt.NumericDate `json:"nbf"`
	// AuthorizedParty is the client that an ID token was issued to. Other tokens may have any value here.
	AuthorizedParty any `json:"azp"`
	// Amazon Cognito's access tokens have no audience. They name the client that they were issued
	// to.
	TokenUse string `json:"token_use"`
	ClientID string `json:"client_id"`
}

// audience returns the audiences of a token.
func (c *claims) audience() jwt.Audience {
	if len(c.Audience) == 0 && c.TokenUse == "access" && c.ClientID != "" {
		return jwt.Audience{c.ClientID}
	}
	return c.Audience
}

func (v *Verifier) checkClaims(c *claims, now time.Time) error {
	switch {
	case c.Issuer != v.cfg.Issuer:
		return refuse("its issuer is %.200q, and %s is %q", c.Issuer, config.OAuthIssuer, v.cfg.Issuer)
	case c.Expiry == nil || c.IssuedAt == nil:
		return refuse("it does not say when it was issued (iat) and when it expires (exp)")
	case !now.Before(c.Expiry.Time().Add(v.cfg.Skew)):
		return refuse("%w at %s", ErrExpired, at(c.Expiry))
	case now.Add(v.cfg.Skew).Before(c.IssuedAt.Time()):
		return refuse("it was issued at %s, which is in the future: set the clocks of this node and of the identity provider", at(c.IssuedAt))
	case c.NotBefore != nil && now.Add(v.cfg.Skew).Before(c.NotBefore.Time()):
		return refuse("it is not valid before %s", at(c.NotBefore))
	}
	return v.checkAudience(c)
}

func at(d *jwt.NumericDate) string { return d.Time().UTC().Format(time.DateTime) }

func names(all []jose.SignatureAlgorithm) string {
	out := make([]string, len(all))
	for i, a := range all {
		out[i] = string(a)
	}
	return strings.Join(out, ", ")
}

// fits says whether a key can have made a signature.
func fits(k *jose.JSONWebKey, alg jose.SignatureAlgorithm) bool {
	if alg == ed25519Name {
		alg = jose.EdDSA
	}
	if k.Algorithm != "" && k.Algorithm != string(alg) && (alg != jose.EdDSA || k.Algorithm != string(ed25519Name)) {
		return false
	}
	switch key := k.Key.(type) {
	case *rsa.PublicKey:
		return strings.HasPrefix(string(alg), "RS") || strings.HasPrefix(string(alg), "PS")
	case *ecdsa.PublicKey:
		return map[jose.SignatureAlgorithm]int{jose.ES256: 256, jose.ES384: 384, jose.ES512: 521}[alg] == key.Curve.Params().BitSize
	case ed25519.PublicKey:
		return alg == jose.EdDSA
	}
	return false
}

package tokens

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"
)

const (
	// maxKeys bounds the keys of one issuer.
	maxKeys = 64
	// minRSA is the shortest RSA key that is accepted, in bits.
	minRSA = 2048
)

// ed25519Name is the name of jose.EdDSA with an Ed25519 key since RFC 9864.
const ed25519Name = jose.SignatureAlgorithm("Ed25519")

// algorithms are the signature algorithms that are accepted. None of them signs with a key that clients know.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, ed25519Name,
}

// keySet has the keys of the provider, which never change.
type keySet struct {
	all []*jose.JSONWebKey
	// accepted ends with the set, so a withdrawn key takes its tokens along.
	accepted cache
}

// find returns the keys that can have made a signature. A provider may leave out the id if it has
// one key.
func (s *keySet) find(id string, alg jose.SignatureAlgorithm) (out []*jose.JSONWebKey) {
	for _, k := range s.all {
		if (id == "" || k.KeyID == id) && fits(k, alg) {
			out = append(out, k)
		}
	}
	return out
}

// parseKey reads a key. It leaves out the key's certificate, which is not needed to check
// signatures: some providers publish certificates that Go refuses.
func parseKey(raw []byte) (*jose.JSONWebKey, error) {
	var fields map[string]*json.RawMessage
	if err := json.Unmarshal(raw, &fields); err != nil {
		return nil, err
	}
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(fields, name)
	}
	raw, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	k := new(jose.JSONWebKey)
	return k, k.UnmarshalJSON(raw)
}

// parseKeys reads a set of keys (RFC 7517, section 5). It ignores the keys that can't be used with an accepted
// signature algorithm.
func parseKeys(text []byte) (*keySet, error) {
	var document struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(text, &document); err != nil {
		return nil, fmt.Errorf("it is not a JSON Web Key Set (JWKS): %w", err)
	}
	set := &keySet{}
	for _, raw := range document.Keys {
		k, err := parseKey(raw)
		if err != nil || !k.Valid() || !k.IsPublic() || k.Use != "" && k.Use != "sig" {
			continue
		}
		if key, ok := k.Key.(*rsa.PublicKey); ok && key.N.BitLen() < minRSA {
			continue
		}
		set.all = append(set.all, k)
		if len(set.all) > maxKeys {
			return nil, fmt.Errorf("it has more than %d keys", maxKeys)
		}
	}
	if len(set.all) == 0 {
		return nil, fmt.Errorf("none of its %d keys is a public key for the signatures %s", len(document.Keys), names(algorithms))
	}
	return set, nil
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

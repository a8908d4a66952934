package restcatalog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/chronik-go/chronik/internal/auth/clientgrant"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/files"
)

// authenticate sets the catalog's token for the next request. If there is a credential, that is a fresh token other than
// rejected, which may be empty.
func (c *client) authenticate(ctx context.Context, rejected string) error {
	if c.user["credential"] == "" {
		return nil
	}

	token, err := c.session.freshToken(ctx, rejected, c.fetchToken)
	if err != nil {
		return err
	}
	c.token = token
	return nil
}

// fetchToken gets a token with OAuth's client credentials grant. It uses only the user's properties, so that a catalog
// can't direct the secret elsewhere.
func (c *client) fetchToken(ctx context.Context) (clientgrant.Token, error) {
	form := url.Values{"scope": {"catalog"}, "client_secret": {c.user["credential"]}}
	if id, secret, ok := strings.Cut(c.user["credential"], ":"); ok {
		form.Set("client_id", id)
		form.Set("client_secret", secret)
	}
	for _, name := range []string{"scope", "audience", "resource"} {
		if value := c.user[name]; value != "" {
			form.Set(name, value)
		}
	}
	req, err := newRequest(ctx, c.user, c.user.tokenURL(), nil)
	if err != nil {
		return clientgrant.Token{}, err
	}

	send := func(req *http.Request, out any) error { return c.send(req, out, &c.session.tokenEndpoint) }
	token, err := clientgrant.Client{Form: form}.Fetch(req, send)
	// The cause is not wrapped, or its status would be taken for that of the request which needs the token.
	switch {
	case errors.Is(err, iceberg.ErrRefused):
		return token, iceberg.Refusal("getting a token: %v: check credential, scope and oauth2-server-uri", err)
	case err != nil:
		return token, cmp.Or(ctx.Err(), fmt.Errorf("getting a token: %v", err))
	case token.Value == "":
		return token, iceberg.Refusal("%s has sent no access token: check oauth2-server-uri", req.URL.Host)
	}
	return token, nil
}

// sigV4 signs requests with Amazon's Signature Version 4.
type sigV4 struct {
	region, service string
	keys            func() (credentials.Value, error)
}

// newSigV4 returns nil if the properties ask for no signatures.
func newSigV4(p properties, via http.RoundTripper) (*sigV4, error) {
	if !strings.EqualFold(p["rest.sigv4-enabled"], "true") && !strings.EqualFold(p["rest.auth.type"], "sigv4") {
		return nil, nil
	}
	region := cmp.Or(p["rest.signing-region"], p["client.region"], os.Getenv("AWS_REGION"))
	if region == "" {
		return nil, errors.New("SigV4 needs a region: set rest.signing-region")
	}
	given := objstore.Credentials{
		AccessKeyID: p["rest.access-key-id"], SecretAccessKey: p["rest.secret-access-key"], SessionToken: p["rest.session-token"],
	}
	source := url.Values{}
	for _, name := range []string{"credentials", "profile"} {
		if value := p[files.StorePrefix+name]; value != "" {
			source.Set(name, value)
		}
	}
	keys, err := objstore.AmazonKeys(given, source, region, via)
	if err != nil {
		return nil, fmt.Errorf("SigV4 needs rest.access-key-id and rest.secret-access-key, or else uses the bucket's keys: %w", files.WithHint(err))
	}
	return &sigV4{region: region, service: cmp.Or(p["rest.signing-name"], "execute-api"), keys: keys}, nil
}

// sign signs a request that is complete otherwise, and returns the keys that it has used.
func (s *sigV4) sign(req *http.Request, body []byte) (credentials.Value, error) {
	keys, err := s.keys()
	if err != nil {
		return keys, fmt.Errorf("getting the keys for SigV4: %w", err)
	}
	if token := req.Header.Get("Authorization"); token != "" {
		req.Header.Set("Original-Authorization", token) // Iceberg's Java client does the same.
	}
	req.Header.Set("X-Amz-Content-Sha256", fmt.Sprintf("%x", sha256.Sum256(body)))
	// Every service but S3 signs the path escaped twice. The signer is made for S3, so it gets the escaped path.
	escaped := req.Clone(req.Context())
	escaped.URL.Path = req.URL.EscapedPath()
	req.Header = signer.SignV4WithServiceType(*escaped, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, s.region, s.service).Header
	return keys, nil
}

package restcatalog

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/table/iceberg"
)

const (
	connectTimeout = 10 * time.Second
	requestTimeout = time.Minute
	// maxResponse and maxErrorResponse limit the bytes that are read of a response.
	maxResponse      = 64 << 20
	maxErrorResponse = 256 << 10
)

// client sends authenticated requests to a catalog. It is not safe for concurrent use.
type client struct {
	http    *http.Client
	session *session
	// user has the properties of the file, and merged also those of the catalog's configuration.
	user, merged properties

	token string            // the catalog's token as of the last request
	sigV4 *sigV4            // nil without signatures
	keys  credentials.Value // of the last signature

	// tableTokens has the tokens that the catalog has sent with tables, by the tables' URLs. They authorize commits. A table
	// is loaded with the catalog's token, which renews the table's.
	tableTokens map[string]string
}

func newClient(p properties) (*client, error) {
	trust, err := objstore.Trusting(p["ssl.cabundle"])
	if err != nil {
		return nil, fmt.Errorf("ssl.cabundle: %w", err)
	}
	transport := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSHandshakeTimeout: connectTimeout,
		TLSClientConfig:     trust,
		IdleConnTimeout:     15 * time.Second,
	}
	c := &client{user: p, merged: p, tableTokens: map[string]string{}, token: strings.TrimPrefix(p["token"], "Bearer ")}
	c.session = newSession(c.token)
	c.http = &http.Client{
		Transport: transport,
		Timeout:   requestTimeout,
		// A redirect could turn a commit into a GET that succeeds, or take secret headers to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	c.sigV4, err = newSigV4(p, transport)
	return c, err
}

// clone returns a client that shares the connections, the session and the source of SigV4 keys.
func (c *client) clone() *client {
	token, _ := c.session.current()
	return &client{http: c.http, session: c.session, user: c.user, merged: c.user, token: token, sigV4: c.sigV4,
		tableTokens: map[string]string{}}
}

// call posts in as JSON, or sends a GET if in is nil. It decodes the response into out, unless that is nil. It repeats
// a request only after the catalog has rejected its token.
func (c *client) call(ctx context.Context, address string, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return iceberg.Refusal("encoding a request: %w", err)
		}
	}
	err = c.attempt(ctx, address, body, out, "")
	if deniesAccess(statusOf(err)) && c.user["credential"] != "" {
		err = c.attempt(ctx, address, body, out, c.token)
	}
	if deniesAccess(statusOf(err)) {
		return fmt.Errorf("%w: check the token, credential or keys in the catalog's file, and their permissions", err)
	}
	return err
}

// attempt sends a request once. rejected is a token that must not be used again, or empty.
func (c *client) attempt(ctx context.Context, address string, body []byte, out any, rejected string) error {
	if err := c.session.catalog.check(); err != nil { // A token would be of no use yet.
		return err
	}
	if err := c.authenticate(ctx, rejected); err != nil {
		return err
	}
	req, err := newRequest(ctx, c.merged, address, body)
	if err != nil {
		return err
	}

	token := c.token
	if req.Method == http.MethodPost {
		token = cmp.Or(c.tableTokens[address], token)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if c.sigV4 != nil {
		if c.keys, err = c.sigV4.sign(req, body); err != nil {
			return err
		}
	}
	return c.send(req, out, &c.session.catalog)
}

// newRequest returns a POST, or a GET if body is nil, with the headers of the properties. An empty value removes a header.
func newRequest(ctx context.Context, p properties, address string, body []byte) (*http.Request, error) {
	method := http.MethodPost
	if body == nil {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, iceberg.Refusal("the catalog's uri or prefix is invalid: %w", errors.Unwrap(err))
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "chronik")
	req.Header.Set("X-Iceberg-Access-Delegation", "vended-credentials")
	for name, value := range p {
		switch header, ok := strings.CutPrefix(name, "header."); {
		case ok && value == "":
			req.Header.Del(header)
		case ok:
			req.Header.Set(header, value)
		}
	}
	return req, nil
}

// send sends a request once, and decodes a successful response into out, unless that is nil. It obeys the server's
// pause, and extends it on request.
func (c *client) send(req *http.Request, out any, server *pause) error {
	if err := server.check(); err != nil {
		return err
	}

	host := req.URL.Host
	resp, err := c.http.Do(req)
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return iceberg.Refusal("%s: %w: if a private CA has signed it, set ssl.cabundle=FILE", host, untrusted)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return iceberg.Refusal("%s does not use TLS: check its port, or write http://", host)
	}
	if err != nil {
		return uncertain{fmt.Errorf("no response from %s: %w", host, errors.Unwrap(err))}
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorResponse)) // The status is enough.
		failure := classify(&statusError{host: host, status: resp.StatusCode, message: c.redact(errorMessage(body))})
		if !errors.Is(failure, iceberg.ErrRefused) {
			server.extend(retryAfter(resp.Header, time.Now()), failure)
		}
		return failure
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	switch {
	case err != nil:
		return uncertain{fmt.Errorf("reading the response of %s: %w", host, err)}
	case out == nil:
		return nil
	case len(body) == maxResponse:
		return uncertain{iceberg.Refusal("the response of %s exceeds %d MiB: expire the table's snapshots", host, maxResponse>>20)}
	}
	if err := json.Unmarshal(body, out); err != nil {
		return uncertain{iceberg.Refusal("the response of %s is not that of an Iceberg REST catalog (%s)", host, c.redact(err.Error()))}
	}
	return nil
}

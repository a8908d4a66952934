package session

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// RegistryClient speaks the REST API of a schema registry, with the certificates and the login of
// the other commands.
type RegistryClient struct {
	*Options
	URLs     string // --registry
	http     *http.Client
	password string
}

// AddFlag adds --registry. otherwise says what a command does without it.
func (c *RegistryClient) AddFlag(f *pflag.FlagSet, otherwise string) {
	f.StringVar(&c.URLs, "registry", os.Getenv(RegistryVariable), "the schema registry's URLs, separated by commas; "+
		RegistryVariable+" sets the default, which is otherwise "+otherwise)
}

// errNoToken tells an unreachable identity provider from an unreachable registry.
var errNoToken = errors.New("there is no token for the schema registry")

func (c *RegistryClient) prepare() (err error) {
	secure, err := c.TLSConfig()
	if err != nil {
		return err
	}
	c.password, err = c.ReadLogin()
	if err != nil {
		return err
	}
	if c.URLs == "" {
		host, _, _ := strings.Cut(c.Brokers, ",")
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		c.URLs = net.JoinHostPort(host, "8081")
	}
	c.http = &http.Client{Timeout: c.ResponseTimeout, Transport: &http.Transport{
		TLSClientConfig: secure, DisableKeepAlives: true, DialContext: (&net.Dialer{Timeout: DialTimeout}).DialContext,
	}}
	if c.Token != nil { // A redirection could take the token to another server.
		c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return nil
}

// Call sends a request, whose body may be nil, to the first URL that accepts a connection.
func (c *RegistryClient) Call(ctx context.Context, method, path string, body, result any) (err error) {
	if c.http == nil {
		if err := c.prepare(); err != nil {
			return err
		}
	}
	for _, base := range config.SplitList(c.URLs) {
		if !strings.Contains(base, "://") {
			base = map[bool]string{false: "http://", true: "https://"}[c.Encrypted()] + base
		}
		err = c.send(ctx, method, strings.TrimRight(base, "/")+path, body, result)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || errors.Is(err, errNoToken) {
			return err
		}
	}
	return fmt.Errorf("no schema registry responds (%v): start the nodes with --schema-registry-addr, and name it with --registry or %s", err, RegistryVariable)
}

// Get is a resolver.Transport.
func (c *RegistryClient) Get(ctx context.Context, path string, result any) error {
	return c.Call(ctx, http.MethodGet, path, nil, result)
}

func (c *RegistryClient) send(ctx context.Context, method, address string, body, result any) error {
	var content []byte
	if body != nil {
		content = catalog.Marshal(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(content))
	if err != nil {
		return fmt.Errorf("--registry: %w", err)
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	if err := c.authenticate(req); err != nil {
		return err
	}
	defer Announce(c.Stderr(), Always("the schema registry at "+req.URL.Host))()
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	refusal := &resolver.Error{Status: resp.StatusCode}
	if resp.StatusCode != http.StatusOK {
		result = refusal
		err = refusal
	}
	if other := json.NewDecoder(io.LimitReader(resp.Body, catalog.MaxLoaded)).Decode(result); other != nil {
		return fmt.Errorf("%s responded with %s, but is not a schema registry: %w", req.URL.Host, resp.Status, other)
	}
	return err
}

// authenticate adds the password or the token to a request.
func (c *RegistryClient) authenticate(req *http.Request) error {
	const unencrypted = "the %s would go to the schema registry unencrypted: give --certs-dir, and a --registry with https"
	exposed := req.URL.Scheme != "https" && !IsLoopback(req.URL.Hostname())
	switch {
	case c.User != "" && exposed:
		return fmt.Errorf(unencrypted, "password")
	case c.User != "":
		req.SetBasicAuth(c.User, c.password)
	case c.Token != nil && exposed:
		return fmt.Errorf(unencrypted, "token")
	case c.Token != nil:
		token, err := c.Token(req.Context())
		if err != nil {
			return fmt.Errorf("%w: %w", errNoToken, err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return nil
}

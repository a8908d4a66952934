package dial

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth/clientgrant"
	"github.com/chronik-go/chronik/internal/auth/jaas"
	"github.com/chronik-go/chronik/internal/base/inputs"
)

// placeholder is a reference to one of Kafka's config providers, or to a variable.
var placeholder = regexp.MustCompile(`^\$\{.*\}$`)

// mechanism returns the SASL mechanism that the properties describe.
func (p properties) mechanism() (sasl.Mechanism, error) {
	options := jaas.FindOptions(p.get("sasl.jaas.config"))
	user := cmp.Or(options["username"], p.get("sasl.username"))
	password := cmp.Or(options["password"], p.get("sasl.password"))
	salted := scram.Auth{User: user, Pass: password, IsToken: options["tokenauth"] == "true"}
	var m sasl.Mechanism
	switch p.mechanismName() {
	case "PLAIN":
		m = plain.Auth{User: user, Pass: password}.AsMechanism()
	case "SCRAM-SHA-256":
		m = salted.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		m = salted.AsSha512Mechanism()
	case "OAUTHBEARER":
		if p.usesAmazon() {
			return p.amazon(options), nil
		}
		return p.bearer(options)
	case "GSSAPI":
		return p.kerberos(options)
	case "AWS_MSK_IAM":
		return p.amazon(options), nil
	default:
		return nil, errors.New("sasl.mechanism must be PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, GSSAPI or AWS_MSK_IAM")
	}
	if user == "" || password == "" {
		return nil, errors.New(`sasl.jaas.config needs username="…" password="…"; on one line, ` +
			`or with a backslash at the very end of each line that continues`)
	}
	if placeholder.MatchString(user) || placeholder.MatchString(password) {
		return nil, errors.New("${…} is not replaced: write the user and the password themselves")
	}
	return m, nil
}

// bearer authenticates with tokens for client credentials (KIP-768).
func (p properties) bearer(options map[string]string) (sasl.Mechanism, error) {
	const prefix = "sasl.oauthbearer."
	endpoint := p.get(prefix + "token.endpoint.url")
	id := cmp.Or(p.get(prefix+"client.credentials.client.id", prefix+"client.id"), options["clientId"])
	secret := cmp.Or(p.get(prefix+"client.credentials.client.secret", prefix+"client.secret"), options["clientSecret"])
	if !strings.HasPrefix(endpoint, "http") || id == "" || secret == "" {
		return nil, errors.New("OAUTHBEARER needs an HTTP address in " + prefix + "token.endpoint.url, " +
			"and clientId and clientSecret in sasl.jaas.config")
	}
	client := clientgrant.Client{Form: url.Values{}, BasicID: id, BasicSecret: secret}
	if scope := cmp.Or(p.get(prefix+"scope"), options["scope"]); scope != "" {
		client.Form.Set("scope", scope)
	}
	extensions := map[string]string{}
	for name, value := range options {
		if name, ok := strings.CutPrefix(name, "extension_"); ok {
			extensions[name] = value
		}
	}
	for pair := range strings.SplitSeq(p.get(prefix+"extensions"), ",") {
		name, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if ok {
			extensions[strings.TrimSpace(name)] = strings.TrimSpace(value)
		} else if name != "" {
			return nil, errors.New(prefix + "extensions must be name=value, several with commas between them")
		}
	}
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := fetchToken(ctx, endpoint, client)
		return oauth.Auth{Token: token, Extensions: extensions}, err
	}), nil
}

func fetchToken(ctx context.Context, endpoint string, client clientgrant.Client) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, nil)
	if err != nil {
		return "", errors.New("sasl.oauthbearer.token.endpoint.url is not a valid URL")
	}
	req.Close = true

	var resp *http.Response
	token, err := client.Fetch(req, func(req *http.Request, out any) error {
		got, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer got.Body.Close()

		resp = got
		return json.NewDecoder(io.LimitReader(resp.Body, inputs.MaxSettings)).Decode(out)
	})

	switch {
	case resp == nil:
		return "", fmt.Errorf("asking for a token: %w", err)
	case token.Value == "":
		return "", fmt.Errorf("the token endpoint answers with status %d and no token: check clientId and clientSecret",
			resp.StatusCode)
	}
	return token.Value, nil
}

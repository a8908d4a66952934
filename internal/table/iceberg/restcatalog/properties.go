package restcatalog

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/table/iceberg/files"
)

// properties are the settings of a catalog, with Iceberg's names.
type properties map[string]string

// enginePrefix matches what Spark and Iceberg's Kafka Connect sink put before the names.
var enginePrefix = regexp.MustCompile(`^(spark\.sql\.catalog\.[^.]+|iceberg\.catalog)\.`)

// readProperties reads a catalog's file. Its errors show no value.
func readProperties(file string) (properties, error) {
	raw, err := inputs.ReadSettings(file)
	if err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err) // The caller names the file.
	}
	written, err := config.ClientProperties(raw)
	if err != nil {
		return nil, err
	}
	p := properties{}
	prefixes := map[string]bool{}
	for name, value := range written {
		prefix := enginePrefix.FindString(name)
		if prefix != "" {
			prefixes[prefix] = true
		}
		name = name[len(prefix):]
		if plain, ok := written[name]; ok {
			value = plain
		}
		p[name] = unquote(value)
	}
	if len(prefixes) > 1 {
		return nil, errors.New("the file describes several catalogs: keep the lines of one")
	}
	for _, name := range []string{"ssl.cabundle", files.StorePrefix + "ca", files.StorePrefix + "credentials"} {
		if path := p[name]; path != "" && path != "instance" && !filepath.IsAbs(path) {
			p[name] = filepath.Join(filepath.Dir(file), path)
		}
	}
	return p, p.validate()
}

func unquote(value string) string {
	last := len(value) - 1
	if last > 0 && value[0] == value[last] && (value[0] == '"' || value[0] == '\'') {
		return value[1:last]
	}
	return value
}

func (p properties) validate() error {
	if !strings.EqualFold(cmp.Or(p["type"], "rest"), "rest") {
		return errors.New("only type=rest is supported: use the catalog's Iceberg REST endpoint")
	}
	if !isURL(p["uri"]) || strings.ContainsAny(p["uri"], "?#") {
		return errors.New("a line such as uri=https://host/path must name the REST catalog, without a password or parameters")
	}
	if !isURL(p.tokenURL()) {
		return errors.New("oauth2-server-uri must have the form https://host/path")
	}
	switch strings.ToLower(p["rest.auth.type"]) {
	case "", "none", "oauth2", "sigv4":
	default:
		return errors.New("rest.auth.type must be none, oauth2 or sigv4: for other schemes, set header.Authorization")
	}
	if !httpguts.ValidHeaderFieldValue(p["token"]) {
		return errors.New("the token must be one line of text")
	}
	for name, value := range p {
		header, ok := strings.CutPrefix(name, "header.")
		if ok && (!httpguts.ValidHeaderFieldName(header) || !httpguts.ValidHeaderFieldValue(value)) {
			return fmt.Errorf("%q is not a valid HTTP header", name)
		}
	}
	return nil
}

func isURL(s string) bool {
	u, err := url.Parse(s)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil
}

// root returns the URL of the API, with a final slash. People often include the API's version in uri.
func (p properties) root() string {
	return strings.TrimSuffix(strings.TrimRight(p["uri"], "/"), "/v1") + "/v1/"
}

func (p properties) tokenURL() string { return cmp.Or(p["oauth2-server-uri"], p.root()+"oauth/tokens") }

// namespacesURL returns the URL of the list of namespaces. Catalogs send their prefix escaped.
func (p properties) namespacesURL() string {
	return p.root() + strings.TrimLeft(strings.Trim(p["prefix"], "/")+"/namespaces", "/")
}

// tablesURL returns the URL of the list of a namespace's tables.
func (p properties) tablesURL(namespace []string) string {
	var levels []string
	for _, level := range namespace {
		levels = append(levels, escape(level))
	}
	return p.namespacesURL() + "/" + strings.Join(levels, cmp.Or(p["namespace-separator"], "%1F")) + "/tables"
}

// escape escapes an element of a path. It leaves no plus sign, which Java's catalogs read as a space.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

// dropLocal removes the properties that only the user may set from a catalog's response.
func dropLocal(p map[string]string) {
	for name := range p {
		if strings.HasPrefix(name, files.StorePrefix) {
			delete(p, name)
		}
	}
}

// below returns the properties whose names have a prefix, without it.
func (p properties) below(prefix string) map[string]string {
	found := map[string]string{}
	for name, value := range p {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			found[rest] = value
		}
	}
	return found
}

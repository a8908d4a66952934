package objstore

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	bucketName = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]*$`)
	prefixForm = regexp.MustCompile(`^(\w[\w.-]*/)*$`)
)

// options are the parameters that the URLs of each scheme may have.
var options = map[string][]string{
	"file":   {},
	"s3":     {"endpoint", "credentials", "region"},
	"gs":     {"endpoint", "credentials"},
	"azblob": {"endpoint", "credentials", "account"},
}

// Open returns the store that a URL names, without sending a request:
//
//	s3://BUCKET/PREFIX?region=REGION
//	gs://BUCKET/PREFIX
//	azblob://CONTAINER/PREFIX?account=ACCOUNT
//	file:DIRECTORY
//
// The parameter endpoint names another server than the vendor's. Keys come from the environment,
// unless the parameter credentials names a file, or is "instance". Only then is a metadata service
// asked. Errors do not repeat the URL, into which a user may have put a secret.
func Open(address string) (Store, error) {
	u, err := url.Parse(address)
	if err != nil || options[u.Scheme] == nil {
		return nil, errors.New("not a URL such as s3://bucket/prefix, gs://bucket/prefix, azblob://container/prefix or file:///directory")
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil || u.User != nil {
		return nil, errors.New("the URL must have the form scheme://bucket/prefix?name=value, and no keys: they come from the environment")
	}
	for name := range q {
		if !slices.Contains(options[u.Scheme], name) {
			return nil, fmt.Errorf("unknown parameter %q: %s: takes %q", name, u.Scheme, options[u.Scheme])
		}
	}
	if u.Scheme == "file" {
		if u.Host != "" || u.Path+u.Opaque == "" {
			return nil, errors.New("a directory is written file:///absolute/path or file:relative/path")
		}
		return directory(filepath.Clean(u.Path + u.Opaque)), nil
	}
	r := newREST(strings.TrimLeft(strings.TrimRight(u.Path, "/")+"/", "/"))
	if !bucketName.MatchString(u.Host) || !prefixForm.MatchString(r.prefix) {
		return nil, errors.New("the bucket's name and the prefix may have only letters, digits, '.', '_' and '-'; another server is named by ?endpoint=https://host:port")
	}
	if endpoint := q.Get("endpoint"); q.Has("endpoint") {
		if e, err := url.Parse(endpoint); err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Host == "" || e.User != nil || e.RawQuery != "" {
			return nil, errors.New("the endpoint must have the form https://host:port, or http://host:port without TLS")
		}
		r.base = strings.TrimRight(endpoint, "/") + "/" + u.Host
	}
	if u.Scheme == "azblob" {
		return r, r.speakAzure(u.Host, q)
	}
	return r, r.speakS3(u.Host, q, u.Scheme == "gs")
}

// ofInstance is the value of the parameter credentials that asks the machine's platform for them.
const ofInstance = "instance"

// variables returns the lookup of keys: the environment, or a file with lines NAME=VALUE. The file
// is read for each request, so that keys can change while a node runs.
func variables(file string) (func(name string) string, error) {
	if file == "" {
		return os.Getenv, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("reading the credentials: %w", err)
	}
	return func(want string) string {
		for line := range strings.Lines(string(text)) {
			if name, value, _ := strings.Cut(line, "="); strings.EqualFold(strings.TrimSpace(name), want) {
				return strings.Trim(value, " \t\r\n\"")
			}
		}
		return ""
	}, nil
}

func noKeys(names string) error {
	return fmt.Errorf("no keys for the bucket: set %s in the environment, or in a file that the URL names with credentials=FILE", names)
}

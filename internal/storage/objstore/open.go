package objstore

import (
	"errors"
	"fmt"
	"net/url"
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
	"s3":     {"endpoint", "ca", "credentials", "profile", "region", "addressing", "sse", "sse-kms-key-id"},
	"gs":     {"endpoint", "ca", "credentials", "profile"},
	"azblob": {"endpoint", "ca", "credentials", "account"},
}

// Open returns the store that a URL names, without sending a request:
//
//	s3://BUCKET/PREFIX?region=REGION
//	gs://BUCKET/PREFIX
//	azblob://CONTAINER/PREFIX?account=ACCOUNT
//	file:DIRECTORY
//
// docs/tiered.md describes the further parameters. Credentials come from the environment, unless
// the parameter credentials names a file, or is "instance". Only then is a metadata service asked.
// Errors do not repeat the URL, into which a user may have put a secret.
func Open(address string) (Store, error) { return OpenWith(address, Credentials{}) }

// Credentials are given by the caller, who may have them from a table's catalog. A store uses only those of its vendor.
type Credentials struct {
	AccessKeyID, SecretAccessKey, SessionToken string
	GoogleToken                                string // an OAuth access token
	AzureKey, AzureSASToken                    string // The key is in base64.
}

// OpenWith is like Open, but prefers the given credentials to those of the URL and the environment.
func OpenWith(address string, given Credentials) (Store, error) {
	u, err := url.Parse(address)
	if err != nil || options[u.Scheme] == nil {
		return nil, errors.New("not a URL such as s3://bucket/prefix, gs://bucket/prefix, azblob://container/prefix or file:///directory")
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil || u.User != nil {
		return nil, errors.New("the URL must have the form scheme://bucket/prefix?name=value, and no credentials: they come from the environment")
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
		return newMount(filepath.Clean(u.Path + u.Opaque)), nil
	}
	trust, err := Trusting(q.Get("ca"))
	if err != nil {
		return nil, err
	}
	r := newREST(trust, strings.TrimLeft(strings.TrimRight(u.Path, "/")+"/", "/"))
	if !bucketName.MatchString(u.Host) || !prefixForm.MatchString(r.prefix) {
		return nil, errors.New("the bucket's name and the prefix may have only letters, digits, '.', '_' and '-'; " +
			"to use another server, add ?endpoint=https://host:port")
	}
	if q.Has("endpoint") {
		if r.base, err = bucketURL(q.Get("endpoint"), u.Host, q.Get("addressing")); err != nil {
			return nil, err
		}
	}
	if u.Scheme == "azblob" {
		return r, r.speakAzure(u.Host, q, given)
	}
	return r, r.speakS3(u.Host, q, u.Scheme == "gs", given)
}

// ofInstance is the value of the parameter credentials that asks the machine's platform for them.
const ofInstance = "instance"

func noKeys(names, file string) error {
	if file != "" {
		return fmt.Errorf("no credentials for the bucket: %s needs %s as lines NAME=VALUE, in the chosen profile if it has any; "+
			"CSV, JSON and single sign-on are not read", file, names)
	}
	return fmt.Errorf("no credentials for the bucket: set %s in the environment, or in a file that the URL names with credentials=FILE", names)
}

package kerberos

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/credentials"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// identity is what a client's files say: who it is, and how it proves that.
type identity struct {
	Principal
	conf krb5Conf
	// keys are the newest keys of the keytab. They are nil for a credential cache.
	keys []longTermKey
	// cached are the tickets in the credential cache at cachePath.
	cached    []credential
	cachePath string
}

// credential is a ticket with its session key.
type credential struct {
	ticket     messages.Ticket
	key        types.EncryptionKey
	service    Principal
	start, end time.Time
}

func (c credential) validAt(now time.Time) bool { return now.Before(c.end) }

// readIdentity reads the files that a configuration names.
func readIdentity(cfg ClientConfig) (*identity, error) {
	conf, err := readKrb5Conf(cfg.Krb5Conf)
	if err != nil {
		return nil, fmt.Errorf("the Kerberos configuration: %w", err)
	}

	id := &identity{conf: conf}
	if cfg.Keytab != "" {
		return id, id.readKeytab(KeytabPath(cfg.Keytab), cfg.Principal)
	}
	return id, id.readCache(cfg.Cache, cfg.Principal)
}

// isNamed reports whether a user means p by a name, which may be empty or lack the realm.
func isNamed(p Principal, name string) bool {
	named := ParsePrincipal(name)
	named.Realm = cmp.Or(named.Realm, p.Realm)
	return name == "" || named.equal(p)
}

func (id *identity) readKeytab(path, name string) error {
	raw, err := inputs.ReadRegular(path)
	if err != nil {
		return fmt.Errorf("the keytab: %w", err)
	}
	all, err := parseKeytab(path, raw)
	if err != nil {
		return err
	}

	keys := keysWhere(all, func(k longTermKey) bool { return isNamed(k.owner, name) })
	if len(owners(keys)) != 1 {
		return fmt.Errorf("the keytab %s has AES keys of %s: name one of them as the principal", path, strings.Join(owners(all), ", "))
	}

	newest := newestVersion(keys)
	id.Principal = keys[0].owner
	id.keys = keysWhere(keys, func(k longTermKey) bool { return k.version == newest })
	return nil
}

// cacheType matches the type before the name of a credential cache. A single letter would be a drive of Windows.
var cacheType = regexp.MustCompile(`^([A-Z]{2,}):`)

var fileType = regexp.MustCompile(`^(?i:FILE):`)

// CachePath returns the name of a credential cache without the type FILE, which Java takes in either case.
func CachePath(name string) string { return withoutType(fileType, name) }

// findCache returns the file of a credential cache. An empty name stands for the one that kinit writes.
func findCache(name string, conf krb5Conf) (string, error) {
	name = cmp.Or(name, os.Getenv("KRB5CCNAME"), conf.get("libdefaults default_ccache_name"), "/tmp/krb5cc_%{uid}")
	path := CachePath(name)
	if cacheType.MatchString(path) {
		return "", fmt.Errorf("the credential cache %s is not a file: set KRB5CCNAME=FILE:PATH and run kinit, or use a keytab", name)
	}

	uid := strconv.Itoa(os.Getuid())
	return strings.NewReplacer("%{uid}", uid, "%{euid}", uid, "%{USERID}", uid, "%{TEMP}", os.TempDir()).Replace(path), nil
}

func (id *identity) readCache(cache, name string) (err error) {
	id.cachePath, err = findCache(cache, id.conf)
	if err != nil {
		return err
	}
	raw, err := inputs.ReadRegular(id.cachePath)
	if err != nil {
		return fmt.Errorf("the credential cache: %w: run kinit, or use a keytab", err)
	}
	var file credentials.CCache
	if err := guarded(func() error { return file.Unmarshal(slices.Clip(raw)) }); err != nil {
		return fmt.Errorf("%s is not a credential cache, or is incomplete: run kinit", id.cachePath)
	}

	id.Principal = principalOf(file.DefaultPrincipal)
	if !isNamed(id.Principal, name) {
		return fmt.Errorf("the credential cache %s belongs to %q, not to %q", id.cachePath, id.Principal, name)
	}
	for _, entry := range file.GetEntries() {
		c := credential{key: entry.Key, service: principalOf(entry.Server), start: entry.AuthTime, end: entry.EndTime}
		if err := c.ticket.Unmarshal(entry.Ticket); err == nil && principalOf(entry.Client).equal(id.Principal) {
			id.cached = append(id.cached, c)
		}
	}
	return nil
}

func principalOf(p credentials.Principal) Principal {
	return Principal{Components: p.PrincipalName.NameString, Realm: p.Realm}
}

// fromCache returns the ticket for a service that lasts longest. It is zero if the credential cache has none.
func (id *identity) fromCache(service ...string) (best credential) {
	for _, c := range id.cached {
		if slices.Equal(c.service.Components, service) && c.end.After(best.end) {
			best = c
		}
	}
	return best
}

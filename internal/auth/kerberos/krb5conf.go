package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/oiweiwei/gokrb5.fork/v9/config"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// krb5Conf has the values of krb5.conf files, by their paths, such as "realms EXAMPLE.COM kdc". The first value of a
// setting counts, except in lists of KDCs and of realms.
type krb5Conf map[string][]string

// DefaultRealm returns default_realm of the given krb5.conf, or "" if it has none. An empty path stands for the files in
// KRB5_CONFIG, or else /etc/krb5.conf, which need not exist.
func DefaultRealm(path string) (string, error) {
	conf, err := readKrb5Conf(path)
	return conf.defaultRealm(), err
}

// readKrb5Conf reads the files that DefaultRealm describes.
func readKrb5Conf(path string) (krb5Conf, error) {
	conf := krb5Conf{}
	if path != "" {
		return conf, conf.read(path, 0)
	}

	for _, path := range filepath.SplitList(cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf")) {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || path == os.DevNull {
			continue
		}
		if err := conf.read(path, 0); err != nil {
			return nil, err
		}
	}
	return conf, nil
}

// maxIncludeDepth ends a cycle of includes.
const maxIncludeDepth = 5

var (
	includeLine = regexp.MustCompile(`^(include|includedir)\s+([^=\s].*)$`)
	sectionLine = regexp.MustCompile(`^\[([^\]]*)\]`)
	// includedName matches the files that includedir reads. Others are backups of editors and package managers.
	includedName = regexp.MustCompile(`^([\w-]+|[^.].*\.conf)$`)
)

func (c krb5Conf) read(path string, depth int) error {
	if depth > maxIncludeDepth {
		return fmt.Errorf("%s: the includes are nested too deeply", path)
	}
	raw, err := inputs.ReadRegular(path)
	if err != nil {
		return err
	}

	var scope []string // the section, and the open braces
	for line := range strings.Lines(strings.TrimPrefix(string(raw), "\ufeff")) {
		line = strings.TrimSpace(line)
		include := includeLine.FindStringSubmatch(line)
		section := sectionLine.FindStringSubmatch(line)
		name, value, isRelation := strings.Cut(line, "=")
		name = strings.TrimRight(name, "* \t")
		value = strings.TrimSpace(value)

		switch {
		case strings.HasPrefix(line, "#"), strings.HasPrefix(line, ";"):
		case include != nil:
			if err := c.include(include[2], include[1] == "includedir", depth+1); err != nil {
				return err
			}
		case section != nil:
			scope = []string{section[1]}
		case strings.HasPrefix(line, "}") && len(scope) > 1:
			scope = scope[:len(scope)-1]
		case isRelation && (value == "" || value[0] == '{'): // The brace may be on the next line.
			scope = append(scope, name)
		case isRelation:
			key := strings.Join(scope, " ") + " " + name
			c[key] = append(c[key], splitValues(value)...)
		}
	}
	return nil
}

// splitValues returns the words before a comment, and at least one. Java allows several KDCs or realms on one line.
func splitValues(text string) []string {
	var values []string
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		if word[0] == '#' || word[0] == ';' {
			break
		}
		values = append(values, strings.Trim(word, `"`))
	}

	if len(values) == 0 {
		return []string{""}
	}
	return values
}

// include reads an included file or directory. A missing directory is skipped, because a krb5.conf is often mounted into
// a container without it.
func (c krb5Conf) include(path string, isDir bool, depth int) error {
	if !isDir {
		return c.read(path, depth)
	}

	entries, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		if entry.IsDir() || !includedName.MatchString(entry.Name()) {
			continue
		}
		if err := c.read(filepath.Join(path, entry.Name()), depth); err != nil {
			return err
		}
	}
	return nil
}

func (c krb5Conf) get(key string) string { return cmp.Or(c[key]...) }

// isOff reports whether a value turns off a setting that is on by default.
func isOff(value string) bool {
	return slices.Contains([]string{"false", "no", "n", "off", "0", "nil"}, strings.ToLower(value))
}

func (c krb5Conf) defaultRealm() string { return c.get("libdefaults default_realm") }

// realmOf returns the realm that [domain_realm] gives a host, or "".
func (c krb5Conf) realmOf(host string) string {
	for domain := host; domain != ""; {
		if realm := c.get("domain_realm " + domain); realm != "" {
			return realm
		}
		_, domain, _ = strings.Cut(domain, ".")
		if realm := c.get("domain_realm ." + domain); realm != "" {
			return realm
		}
	}
	return ""
}

// forLibrary returns the settings of a client that asks KDCs for AES keys.
func (c krb5Conf) forLibrary() *config.Config {
	out := config.New()
	out.LibDefaults.DefaultTktEnctypeIDs = aesTypes
	out.LibDefaults.DefaultTGSEnctypeIDs = aesTypes
	out.LibDefaults.UDPPreferenceLimit = 1 // This selects TCP. Large tickets do not fit into datagrams.

	out.LibDefaults.DNSLookupKDC = !isOff(cmp.Or(c.get("libdefaults dns_lookup_kdc"), c.get("libdefaults dns_fallback")))

	for key, addresses := range c {
		path := strings.Fields(key)
		if len(path) != 3 || path[0] != "realms" || path[2] != "kdc" {
			continue
		}
		realm := config.Realm{Realm: path[1]}
		for _, address := range addresses {
			realm.KDC = append(realm.KDC, kdcAddress(address))
		}
		out.Realms = append(out.Realms, realm)
	}
	return out
}

// kdcAddress returns host:port for a kdc setting.
func kdcAddress(value string) string {
	value = strings.TrimPrefix(value, "tcp/")
	if _, _, err := net.SplitHostPort(value); err == nil {
		return value
	}
	return net.JoinHostPort(strings.Trim(value, "[]"), "88")
}

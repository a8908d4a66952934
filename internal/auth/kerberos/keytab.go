package kerberos

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// aesTypes are the accepted encryption types (RFC 3962, RFC 8009), in the order of MIT Kerberos's preference.
var aesTypes = []int32{
	etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96,
	etypeID.AES256_CTS_HMAC_SHA384_192, etypeID.AES128_CTS_HMAC_SHA256_128,
}

func isAES(encryptionType int32) bool { return slices.Contains(aesTypes, encryptionType) }

// keytabType matches the types that Java or MIT Kerberos allow before the path of a keytab.
var keytabType = regexp.MustCompile(`^(?i:FILE|ANY:FILE|WRFILE|SRVTAB):`)

// KeytabPath returns the file that the name of a keytab stands for.
func KeytabPath(name string) string { return withoutType(keytabType, name) }

// withoutType removes the type before a path. The slashes that are left of file:///path become one.
func withoutType(kind *regexp.Regexp, name string) string {
	path := kind.ReplaceAllString(name, "")
	if strings.HasPrefix(path, "///") {
		return path[len("//"):]
	}
	return path
}

// longTermKey is an entry of a keytab.
type longTermKey struct {
	types.EncryptionKey
	owner   Principal
	version int // the key version number (kvno)
}

// parseKeytab returns the AES keys in the content of the file at path. There is at least one. Errors show no key.
func parseKeytab(path string, raw []byte) ([]longTermKey, error) {
	var file keytab.Keytab
	if err := guarded(func() error { return file.Unmarshal(raw) }); err != nil {
		return nil, fmt.Errorf("%s is not a keytab, or is incomplete: check it with klist -k", path)
	}

	var keys []longTermKey
	for _, entry := range file.Entries {
		if isAES(entry.Key.KeyType) {
			owner := Principal{Components: entry.Principal.Components, Realm: entry.Principal.Realm}
			keys = append(keys, longTermKey{EncryptionKey: entry.Key, owner: owner, version: int(entry.KVNO)})
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the keytab %s has no AES key: export it again with aes256-cts-hmac-sha1-96", path)
	}
	return keys, nil
}

// keysWhere returns the keys that match.
func keysWhere(keys []longTermKey, matches func(longTermKey) bool) []longTermKey {
	return slices.DeleteFunc(slices.Clone(keys), func(k longTermKey) bool { return !matches(k) })
}

// owners returns the sorted and distinct principals of some keys.
func owners(keys []longTermKey) []string {
	var names []string
	for _, key := range keys {
		names = append(names, key.owner.String())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// newestVersion returns the highest version of some keys.
func newestVersion(keys []longTermKey) (version int) {
	for _, key := range keys {
		version = max(version, key.version)
	}
	return version
}

// guarded turns a panic of the library into an error. The library trusts the lengths in its input.
func guarded(parse func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("malformed Kerberos data: %v", cause)
		}
	}()
	return parse()
}

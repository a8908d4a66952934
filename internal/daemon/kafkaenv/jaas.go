package kafkaenv

import (
	"errors"
	"regexp"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/jaas"
)

// jaasModule matches the login modules that Chronik has an equivalent for.
var jaasModule = regexp.MustCompile(`^org\.apache\.kafka\.common\.security\.(plain\.Plain|scram\.Scram|oauthbearer\.OAuthBearer)LoginModule$`)

// jaasLogins returns the passwords in PLAIN's options user_NAME, and the keytab of a Krb5LoginModule. The options may
// refer to properties, which may be nil.
func jaasLogins(tokens []string, properties javaProperties) (users map[string]string, key serviceKey, err error) {
	users = map[string]string{}
	for len(tokens) > 0 {
		module, optionTokens, rest, err := jaas.CutEntry(tokens)
		if err != nil {
			return nil, key, err
		}
		isKerberos := strings.HasSuffix(module, ".Krb5LoginModule")
		if !isKerberos && !jaasModule.MatchString(module) {
			return nil, key, errors.New("use PlainLoginModule, ScramLoginModule, OAuthBearerLoginModule or Krb5LoginModule, " +
				"because no other can be loaded")
		}

		options, err := jaas.ParseOptions(optionTokens)
		if err != nil {
			return nil, key, err
		}
		for name, value := range options {
			options[name] = properties.expand(value)
		}

		if isKerberos {
			key = serviceKeyOf(options)
		}
		for option, password := range options {
			if name, ok := strings.CutPrefix(option, "user_"); ok && strings.HasSuffix(module, "PlainLoginModule") {
				users[name] = password
			}
		}
		tokens = rest
	}
	return users, key, nil
}

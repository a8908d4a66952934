package client

import "github.com/chronik-go/chronik/internal/config"

// LoginsDisabled is the warning for a cluster whose logins need ACLs, and which does not enforce them.
const LoginsDisabled = "single sign-on is disabled while ACLs are not enforced"

// LoginsNeedACLs says whether a node with these SecurityConfigs has single sign-on only while ACLs are enforced.
func LoginsNeedACLs(configs map[string]string) bool {
	return configs[config.OIDCClients] != "" && configs[config.OIDCWithoutACLs] != "true"
}

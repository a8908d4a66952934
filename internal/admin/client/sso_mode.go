package client

import (
	"context"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// LoginsDisabled is the warning for a cluster whose logins need ACLs, and which does not enforce them.
const LoginsDisabled = "single sign-on is disabled while ACLs are not enforced"

// modeNoteWait limits how long an unresponsive node delays a command that has already succeeded.
const modeNoteWait = 3 * time.Second

// LoginsNeedACLs says whether a node with these SecurityConfigs has single sign-on only while ACLs are enforced.
func LoginsNeedACLs(configs map[string]string) bool {
	return configs[config.OIDCClients] != "" && configs[config.OIDCWithoutACLs] != "true"
}

// ModeNote returns a warning if an authorization mode disables single sign-on. It returns "" otherwise, and also if
// the cluster's configs can't be read.
func (s *Cluster) ModeNote(ctx context.Context, mode string) string {
	if mode == config.AuthorizerEnforce {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, modeNoteWait)
	defer cancel()
	configs, err := s.AnySecurityConfigs(ctx)
	if err != nil || !LoginsNeedACLs(configs) {
		return ""
	}
	return LoginsDisabled + ", and its open connections end"
}

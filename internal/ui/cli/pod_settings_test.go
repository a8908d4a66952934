package cli

import (
	"strings"
	"testing"
)

func TestPodSettingsWithAMistakeAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		`num-partitons = "3"`:                           "num-partitons",
		`num-partitions = "many"`:                       "many",
		`num-partitions = "0"`:                          "num-partitions",
		`two words = "3"`:                               "chronik.toml",
		"[kafka-config]\n'log.retention.huors' = '1'":   "huors",
		"[kafka-config]\n'log.retention.hours' = 'one'": "log.retention.hours",
	} {
		if err := checkPodSettings(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestPodSettingsMayRelyOnTheChartsOtherValues(t *testing.T) {
	for _, text := range []string{
		"",
		`kafka-addr = ["0.0.0.0:9092?client-auth=required", "0.0.0.0:9094?name=second"]`,
		`advertised-kafka-addr = "$(POD_NAME).example.com:9092"`,
		`peer-tls = "optional"`,
		"http-addr = '0.0.0.0:9092'\nhttp-access = 'users'",
		"restore = 'nightly'\ntake-over = 'true'",
		"[kafka-config]\n'log.retention.hours' = '7d'\n'num.partitions' = '3'",
	} {
		if err := checkPodSettings(text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTheChartsSingleSignOnIsCheckedWithoutItsSecrets(t *testing.T) {
	const rest = `oidc-client-id = "chronik"
oidc-client-secret-file = "/etc/chronik-oidc/client-secret"
oidc-ca-file = "/etc/chronik-oidc/ca.crt"
oidc-allow-without-acls = "true"
console-url = "https://chronik.example.com"
oidc-issuer = `
	for issuer, valid := range map[string]bool{`"https://login.example.com"`: true, `"login.example.com"`: false} {
		if err := checkPodSettings(rest + issuer); (err == nil) != valid {
			t.Errorf("%s: %v", issuer, err)
		}
	}
}

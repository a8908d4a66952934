package console

import (
	"net/url"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

func TestAConfigChangeThatLosesDataMustBeConfirmed(t *testing.T) {
	s := serve(t)
	s.must(s.Alter(t.Context(), kmsg.ConfigResourceTypeGroupConfig, []string{"g"},
		kadm.AlterConfig{Name: config.ShareDeliveryDelay, Value: new("5")}))
	for of, name := range map[string]string{"brokers": config.BackupKeep, "group:g": config.ShareDeliveryDelay} {
		page := "/setting/change?" + url.Values{"of": {of}, "config": {name}, "value": {"1"}}.Encode()
		s.shows(page, "Warning:", "--execute")
		form := s.fields(s.page(page), "/setting/change")
		if status, _ := s.ask("POST", "/setting/change", form); status != 400 {
			t.Errorf("%s without a confirmation: status %d", name, status)
		}
		form.Set("typed", name)
		if status, body := s.ask("POST", "/setting/change", form); status != 200 {
			t.Errorf("%s: status %d\n%s", name, status, body)
		}
	}
}

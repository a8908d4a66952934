package adminapi

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAMessageIsReadAsItWasPut(t *testing.T) {
	var tags kmsg.Tags
	want := LinkQuery{Name: "old", Stored: true}
	Put(&tags, LinksTag, want)
	if text, _ := Bytes(&tags, LinksTag); string(text) != `{"Name":"old","Stored":true}` {
		t.Errorf("the field has %s", text)
	}
	if got, err := Get[LinkQuery](&tags, LinksTag); got != want || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAnAbsentFieldDiffersFromABadOne(t *testing.T) {
	for name, c := range map[string]struct {
		tag          uint32
		text         string
		has, decodes bool
	}{
		"another tag":       {BucketTag, `{}`, false, false},
		"empty":             {LinksTag, ``, true, false},
		"cut short":         {LinksTag, `{"Name":`, true, false},
		"another type":      {LinksTag, `[1]`, true, false},
		"an unknown member": {LinksTag, `{"Later":1}`, true, true},
	} {
		var tags kmsg.Tags
		tags.Set(c.tag, []byte(c.text))
		_, err := Get[LinkQuery](&tags, LinksTag)
		if has := Has(&tags, LinksTag); has != c.has || errors.Is(err, ErrAbsent) == c.has || (err == nil) != c.decodes {
			t.Errorf("%s: Has returns %t, and Get %v", name, has, err)
		}
	}
}

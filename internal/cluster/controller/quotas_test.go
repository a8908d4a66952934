package controller

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/quota"
)

func produceQuota(user string, rate float64) []quota.Change {
	return []quota.Change{{Entity: quota.Entity{User: quota.Named(user)}, Kind: quota.ProduceRate, Value: rate}}
}

func TestQuotasAreOnEveryNode(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3, func(c *Config) { c.Limits.Quotas = 2 })
	ctx := testContext(t)
	wantErr(t, "removing what is not there", fc.ctl(1).ChangeQuotas(ctx, [][]quota.Change{produceQuota("a", 0)}, false)[0].Err, nil)
	wantErr(t, "a try", fc.ctl(1).ChangeQuotas(ctx, [][]quota.Change{produceQuota("a", 1)}, true)[0].Err, nil)
	if b := fc.encodedAll(t); !bytes.HasPrefix(b, []byte(magicImage)) {
		t.Errorf("without quotas the image begins with %q", b[:4])
	}
	all := quota.Change{Entity: quota.Entity{User: quota.Default, Client: quota.Named("")}, Kind: quota.RequestTime, Value: 12.5}
	asked := [][]quota.Change{append(produceQuota("a", 1000), produceQuota("a", 2000)...), {all}, produceQuota("c", 1), produceQuota("a", -1)}
	for i, r := range fc.ctl(2).ChangeQuotas(ctx, asked, false) {
		wantErr(t, "a quota", r.Err, []error{nil, nil, ErrPolicy, ErrInvalidRequest}[i])
	}
	img, err := DecodeImage(fc.encodedAll(t))
	if err != nil || img.Quotas.Len() != 2 || img.Quotas.For(quota.ProduceRate, "a", "x").Rate != 2000 ||
		img.Quotas.For(quota.RequestTime, "b", "x").Rate != 12.5 {
		t.Fatalf("%+v, %v", img.Quotas, err)
	}
	all.Value = 0
	for _, r := range fc.ctl(3).ChangeQuotas(ctx, [][]quota.Change{produceQuota("a", 0), {all}}, false) {
		wantErr(t, "removing", r.Err, nil)
	}
	if b := fc.encodedAll(t); !bytes.HasPrefix(b, []byte(magicImage)) {
		t.Errorf("after the last quota was removed the image begins with %q", b[:4])
	}
}

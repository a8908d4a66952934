package main

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/test/support/volume"
)

func TestRowsGetTheirVolumeTypes(t *testing.T) {
	for _, c := range []struct{ rows, flag, want, wantErr string }{
		{rows: "fleet,produce", want: "fleet,produce"},
		{rows: "fleet,small:vol-wide", flag: "narrow", want: "narrow:fleet,small:vol-wide"},
		{rows: "gp3:vol-bulk,small:vol-bulk", want: "gp3:vol-bulk,small:vol-bulk"},
		{rows: "vol-replay", wantErr: "vol-replay needs a volume type"},
		{rows: "fleet,small:vol-wide", wantErr: "fleet needs a volume type"},
		{rows: "fleet", flag: "gp4", wantErr: "choose gp3, narrow or small"},
		{rows: "tiered", flag: "gp3", wantErr: "starts nodes of its own"},
	} {
		rows, err := chosen(c.rows)
		if err != nil {
			t.Fatal(err)
		}

		rows, err = assignVolumes(rows, c.flag)

		var names []string
		for _, r := range rows {
			names = append(names, r.name)
		}
		wrongError := err != nil && !strings.Contains(err.Error(), c.wantErr)
		if wrongError || strings.Join(names, ",") != c.want {
			t.Errorf("%+v: got %v, %v", c, names, err)
		}
	}
}

func TestAWindowsFiguresAreThoseOfOneVolume(t *testing.T) {
	w := window{elapsed: 10 * time.Second, bytes: 110e6, disk: volume.Stats{BytesWritten: 495e6}, volumes: 3, limits: volume.Narrow}

	if got := w.amplification(3).value; got != 1.5 {
		t.Errorf("the write amplification is %v, want 1.5", got)
	}
	if got := w.share("", w.disk.BytesWritten).value; got != 75 {
		t.Errorf("the share is %v %%, want 75", got)
	}
}

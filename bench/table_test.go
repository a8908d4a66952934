package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func round(mbps, p99 float64) []figure {
	return []figure{
		{value: mbps, unit: "MB/s", main: true}, {name: "p99", value: p99, unit: "ms", main: true, less: true},
		{value: 0.5, unit: "cores", less: true},
	}
}

func TestTableShowsMediansSpreadAndRatios(t *testing.T) {
	r := line("produce", "full speed", "produce")
	var out strings.Builder
	writeTable(&out, []row{r, line("latency", "not measured", "latency")}, map[string]results{"produce": {
		ours:   {round(100, 10), round(50, 30), round(200, 20)},
		theirs: {round(50, 1000), round(100, 1500), round(100, 1250)},
	}})
	want := "| workload | Chronik | Kafka | ÷ Kafka |\n|---|---|---|---|\n" +
		"| full speed | 100 MB/s (50.0–200), p99 20.0 ms (10.0–30.0), 0.50 cores | 100 MB/s (50.0–100), " +
		"p99 1,250 ms (1,000–1,500), 0.50 cores | **2.00** / **0.02** |\n"
	if out.String() != want {
		t.Errorf("the table is\n%s\nwant\n%s", out.String(), want)
	}
}

// A row's own duration counts, unless the command line has one.
func TestDurationOfARow(t *testing.T) {
	for _, c := range []struct {
		row   string
		given map[string]string
		want  time.Duration
	}{
		{"latency", nil, 6 * time.Second},
		{"produce", nil, time.Minute},
		{"produce-20k", nil, 15 * time.Second},
		{"produce-20k", map[string]string{"duration": "2s"}, 2 * time.Second},
	} {
		r, err := named(c.row)
		if err != nil {
			t.Fatal(err)
		}
		if o, err := r.options(c.given); err != nil || o.duration != c.want {
			t.Errorf("%s with %v lasts %v, want %v; %v", c.row, c.given, o.duration, c.want, err)
		}
	}
}

func TestTableWithoutKafka(t *testing.T) {
	var out strings.Builder
	writeTable(&out, []row{line("produce", "1 KB, 6 partitions, full speed", "produce")}, map[string]results{"produce": {ours: {round(1234567, 0.123)}}})
	if want := "| workload | Chronik |\n|---|---|\n| 1 KB, 6 partitions, full speed | 1,234,567 MB/s, p99 0.12 ms, 0.50 cores |\n"; out.String() != want {
		t.Errorf("the table is\n%s\nwant\n%s", out.String(), want)
	}
}

// Each row must be a command line of bench that can be run alone.
func TestRowsAreCommandLines(t *testing.T) {
	for _, r := range slices.Concat(rows, volumeRows) {
		if _, err := with(r.arguments, nil); err != nil {
			t.Errorf("row %s: %v", r.name, err)
		}
		if workload(r.workload()) == nil {
			t.Errorf("row %s has no workload %s", r.name, r.workload())
		}
		if workload(r.name) != nil && r.workload() != r.name {
			t.Errorf("row %s is not about the workload of that name", r.name)
		}
	}
	o, err := with([]string{"-size", "100", "produce"}, map[string]string{"duration": "2s", "rows": "produce"})
	if err != nil || o.size != 100 || o.duration.Seconds() != 2 || o.partitions != 6 {
		t.Errorf("flags of a row and of the command line give %+v, %v", o, err)
	}
}

func TestWrittenBytesHaveAColumn(t *testing.T) {
	var out strings.Builder
	run := func(each float64) [][]figure {
		return [][]figure{{throughput(1e8, time.Second), {value: each, unit: writtenUnit}}}
	}
	writeTable(&out, []row{line("produce", "1 KB, 6 partitions, full speed", "produce")}, map[string]results{"produce": {ours: run(1.05), theirs: run(1.02)}})
	if got := out.String(); !strings.Contains(got, "| written for each byte |\n") || !strings.HasSuffix(got, "| 100 MB/s | 1.00 | 1.05 / 1.02 |\n") {
		t.Errorf("the table is\n%s", got)
	}
}

func TestBadArgumentsAreRefusedBeforeAnythingStarts(t *testing.T) {
	for _, c := range []struct{ duration, dir, names, want string }{
		{"0s", "", "compare", "such as 10s"}, {"-3s", "", "produce", "such as 10s"},
		{"1s", "", "compare -rows produce", "before compare"}, {"1s", "main.go", "compare", "-dir"},
		{"1s", "", "produce compare", "run compare alone"}, {"1s", "", "disk produce", "run disk alone"},
	} {
		p := program{dir: c.dir, server: "absent", set: map[string]string{"duration": c.duration}}
		if err := p.run(t.Context(), strings.Fields(c.names)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

package main

import (
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// figure is something that a workload has measured.
type figure struct {
	name  string // its label, if the unit is not enough
	value float64
	unit  string
	main  bool // compare sets it beside Kafka's
	less  bool // less is better
}

// writtenUnit is the unit of the bytes that a replica writes to disk for each byte of values.
const writtenUnit = "written for each byte"

func (f figure) named(name string) figure { f.name = name; return f }

func (f figure) asMain() figure { f.main = true; return f }

func throughput(bytes int64, elapsed time.Duration) figure {
	return figure{value: mb(bytes) / elapsed.Seconds(), unit: "MB/s", main: true}
}

func p50(d *distribution) figure {
	return figure{name: "p50", value: d.at(.5), unit: "ms", main: true, less: true}
}

func p99(d *distribution) figure {
	return figure{name: "p99", value: d.at(.99), unit: "ms", main: true, less: true}
}

func cpuPerMB(cpu time.Duration, bytes int64) figure {
	return figure{value: cpu.Seconds() * 1e3 / mb(bytes), unit: "cpu-ms/MB", less: true}
}

func cores(cpu, elapsed time.Duration) figure {
	return figure{value: cpu.Seconds() / elapsed.Seconds(), unit: "cores", less: true}
}

func memory(u harness.Usage) figure {
	return figure{value: mb(u.RSS) / 1e3, unit: "GB", main: true, less: true}
}

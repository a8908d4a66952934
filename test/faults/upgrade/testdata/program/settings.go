package main

import "github.com/chronik-go/chronik"

func init() {
	configure = func(c *chronik.Config) { c.Settings = map[string]string{"memory-limit": "2GiB"} }
}

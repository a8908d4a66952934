//go:build unix

package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/spf13/pflag"
)

const dialTime = 30 * time.Second

func hostname(args []string) error {
	address := pflag.BoolP("ip-address", "i", false, "print the host's first address")
	operands(args, 0)
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	if *address {
		addr, err := net.ResolveIPAddr("ip", name)
		if err != nil {
			return err
		}
		name = addr.String()
	}
	fmt.Println(name)
	return nil
}

// netcat tests a port, or keeps one open for such tests. It carries no data.
func netcat(args []string) error {
	probe := pflag.BoolP("zero", "z", false, "only test whether HOST PORT accepts a connection")
	listen := pflag.BoolP("listen", "l", false, "accept and close connections on PORT")
	verbose := pflag.BoolP("verbose", "v", false, "report success")
	wait := pflag.Float64P("wait", "w", dialTime.Seconds(), "the seconds to wait")
	args = operands(args, 1)
	if *listen {
		return keepOpen(args[0])
	}
	if !*probe || len(args) != 2 {
		return errors.New("only -z HOST PORT is supported")
	}
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(args[0], args[1]), time.Duration(*wait*float64(time.Second)))
	if err != nil {
		return err
	}
	if *verbose {
		fmt.Fprintf(os.Stderr, "Connection to %s %s port succeeded\n", args[0], args[1])
	}
	return conn.Close()
}

func keepOpen(port string) error {
	listener, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		conn.Close()
	}
}

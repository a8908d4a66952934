//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"

	"golang.org/x/net/websocket"
)

// Each message of kubectl exec begins with the number of its stream.
const (
	execProtocol = "v5.channel.k8s.io"
	stdinStream  = 0
	stdoutStream = 1
	stderrStream = 2
	statusStream = 3
)

// serve answers the requests that the API server passes on for kubectl logs and kubectl exec.
func (k *kubelet) serve() error {
	mux := http.NewServeMux()
	handle := func(verb string, handler func(*runningPod, http.ResponseWriter, *http.Request)) {
		mux.HandleFunc("/"+verb+"/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
			if p := k.find(r.PathValue("namespace"), r.PathValue("pod")); p != nil {
				handler(p, w, r)
			} else {
				http.NotFound(w, r)
			}
		})
	}
	handle("containerLogs", (*runningPod).serveLog)
	handle("exec", (*runningPod).serveExec)
	return http.ListenAndServeTLS(fmt.Sprint(gateway, ":", kubeletPort), filepath.Join(k.dir, certificateFile), filepath.Join(k.dir, keyFile), mux)
}

func (p *runningPod) serveLog(w http.ResponseWriter, r *http.Request) {
	http.ServeFile(w, r, p.logFile(r.PathValue("container")))
}

func (p *runningPod) serveExec(w http.ResponseWriter, r *http.Request) {
	s := p.current.Load()
	if s == nil || s.Name != r.PathValue("container") {
		http.Error(w, "the container does not run", http.StatusBadRequest)
		return
	}
	websocket.Server{
		Handshake: func(c *websocket.Config, _ *http.Request) error {
			c.Protocol = []string{execProtocol}
			return nil
		},
		Handler: func(conn *websocket.Conn) {
			defer conn.Close()
			cmd := s.command(p.grace, r.URL.Query()["command"])
			status := object{"status": "Success"}
			if err := runConnected(cmd, conn, r.URL.Query().Has("input")); err != nil {
				cause := object{"reason": "ExitCode", "message": fmt.Sprint(uint8(cmd.ProcessState.ExitCode()))}
				status = object{"status": "Failure", "reason": "NonZeroExitCode", "details": object{"causes": []object{cause}}}
			}
			p.note(json.NewEncoder(stream{conn, statusStream}).Encode(status))
		},
	}.ServeHTTP(w, r)
}

// runConnected runs a command with the streams of a connection.
func runConnected(cmd *exec.Cmd, conn *websocket.Conn, withInput bool) error {
	cmd.Stdout = stream{conn, stdoutStream}
	cmd.Stderr = stream{conn, stderrStream}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if !withInput {
		stdin.Close()
	}
	go forwardInput(conn, stdin)
	return cmd.Run()
}

// forwardInput reads until the connection ends, because reading also answers kubectl's pings.
func forwardInput(conn *websocket.Conn, stdin io.WriteCloser) {
	defer stdin.Close()
	var message []byte
	for websocket.Message.Receive(conn, &message) == nil {
		if len(message) > 0 && message[0] == stdinStream {
			_, _ = stdin.Write(message[1:]) // the command need not read its input
		} else {
			stdin.Close()
		}
	}
}

type stream struct {
	conn   *websocket.Conn
	number byte
}

func (s stream) Write(b []byte) (int, error) {
	return len(b), websocket.Message.Send(s.conn, append([]byte{s.number}, b...))
}

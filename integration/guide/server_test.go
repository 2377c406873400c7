//go:build guide

package guide

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/rpc"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// A Server acts for the test inside the lab. Its timeouts follow the lab's clock.
type Server struct{}

// A Command is a program to run in the lab.
type Command struct {
	Args    []string
	Stdin   string
	Timeout time.Duration
}

// A Result has a command's output, and says why it failed if it did.
type Result struct {
	Output, Failure string
}

// A Request is an HTTP request from the lab to a machine. Token is a Vault token.
type Request struct {
	Method, URL, Token, Body string
}

// A Response is the answer to a Request.
type Response struct {
	Status int
	Body   string
}

// pipes joins two streams into a connection.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// serve answers calls until standard input ends.
func serve() {
	if err := rpc.Register(Server{}); err != nil {
		log.Fatal(err)
	}
	rpc.ServeConn(pipes{exitAtEnd{os.Stdin}, os.Stdout})
}

// exitAtEnd ends the server as soon as the test is gone. Package rpc would first wait for the calls in progress.
type exitAtEnd struct{ io.Reader }

func (r exitAtEnd) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err == io.EOF {
		os.Exit(0)
	}
	return n, err
}

// lineEnd matches the end of a line at a terminal.
var lineEnd = regexp.MustCompile(`\r+\n`)

// hidden matches what a terminal does not show: text that has been overwritten, colors, and the echo of the input's end.
var hidden = regexp.MustCompile(`.*\r|\x1b\[[\d;]*[mK]|\^@`)

func (Server) Run(c Command, result *Result) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Stdin = strings.NewReader(c.Stdin)
	cmd.WaitDelay = time.Second
	output, err := cmd.CombinedOutput()
	result.Output = hidden.ReplaceAllString(lineEnd.ReplaceAllString(string(output), "\n"), "")
	switch {
	case ctx.Err() != nil:
		result.Failure = "no result after " + c.Timeout.String()
	case err != nil:
		result.Failure = err.Error()
	}
	return nil
}

// client keeps no connections, because machines vanish without closing theirs.
var client = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func (Server) Fetch(r Request, response *Response) error {
	request, err := http.NewRequest(r.Method, r.URL, strings.NewReader(r.Body))
	if err != nil {
		return err
	}
	request.Header.Set("X-Vault-Token", r.Token)
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close() // read-only
	body, err := io.ReadAll(answer.Body)
	*response = Response{Status: answer.StatusCode, Body: string(body)}
	return err
}

func (Server) Sleep(d time.Duration, now *time.Time) error {
	time.Sleep(d)
	*now = time.Now()
	return nil
}

package client_test

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
)

func TestMain(m *testing.M) { os.Exit(testprogram.With(m.Run)) }

// startNode runs a node for the examples; a program names the addresses of its cluster instead. The
// node is a process, because the tests of this package must not import the server.
func startNode() (client.Config, func()) {
	data := must(os.MkdirTemp("", "stela-example-"))
	log, output := io.Pipe()
	node := must(process.Start(process.Config{
		Path: testprogram.Path("stela"), Output: output,
		Args: []string{"serve", "--data", data, "--kafka", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log-format", "json"},
	}))
	go func() { output.CloseWithError(node.Err()) }()
	lines := bufio.NewScanner(log)
	for lines.Scan() {
		var line struct {
			Msg, HTTP string
			Kafka     map[string]string
		}
		if json.Unmarshal(lines.Bytes(), &line) != nil || line.Msg != "node is up" {
			continue
		}
		go io.Copy(io.Discard, log)
		return client.Config{Brokers: []string{line.Kafka["PLAINTEXT"]}, HTTP: []string{line.HTTP}}, func() {
			node.Kill()
			os.RemoveAll(data)
		}
	}
	panic(lines.Err())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

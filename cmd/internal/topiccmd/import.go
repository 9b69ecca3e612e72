package topiccmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/transfer"
	"github.com/stela-db/stela/internal/charset"
)

// topicImport has what 'topic import' and 'topic restore' share.
type topicImport struct {
	*cli.Globals
	transfer.Request
	configs []string
}

func newTopicImport(g *cli.Globals) *cobra.Command {
	c, partial := &topicImport{Globals: g}, false
	cmd := &cobra.Command{
		Use:   "import TOPIC [FILE]",
		Short: "Fill a topic from an export; safe to repeat and to resume",
		Long: `Write the records of a file or of standard input to a topic, which is created
like the exported one unless it exists. The input is an export, a download of
the console, or the output of 'stela consume' or 'stela stream read' with
-o json, or of 'kcat -J', with or without gzip.

A new topic keeps the offsets of an export, and rejects producers until the
import is complete.

The whole input is checked first. Only the records that the topic lacks are
written, so run the same command again to resume an interrupted import.
With --append, a line that has neither an id nor an offset is always new.`,
		Example: `  stela topic import orders-copy orders.jsonl
  stela topic import wider orders.jsonl -p 12 -c retention.ms=-1
  stela topic import orders lost.jsonl --append`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.parseFlags(); err != nil {
				return err
			}
			input, done, err := openInput(g, args)
			if err != nil {
				return err
			}
			defer done()
			c.Topic, c.Source = args[0], transfer.File(input, partial)
			result, err := c.run(cmd.Context())
			if errors.Is(err, charset.ErrNotUTF8) && len(args) > 1 {
				return fmt.Errorf("%s: %w", args[1], err)
			} else if err != nil {
				return err
			}
			return g.Print(result, importTable(result))
		},
	}
	c.addFlags(cmd)
	cmd.Flags().BoolVar(&partial, "partial", false, "accept an export that is cut or filtered")
	command.MarkConfirmations(cmd, "partial")
	return cmd
}

func (c *topicImport) addFlags(cmd *cobra.Command) {
	cli.AddTopicConfigs(cmd, &c.configs)
	cmd.Flags().Int32VarP(&c.Partitions, "partitions", "p", 0, "number of partitions, if not that of the original")
	cmd.Flags().BoolVar(&c.Append, "append", false, "add the missing records to a topic that has other records")
	cmd.Flags().BoolVar(&c.SkipErased, "skip-erased", false, "with --append, leave out records that may be erased events")
	cmd.Flags().BoolVar(&c.SkipEqual, "skip-equal", false, "with --append and LogAppendTime, match records by their bytes")
	command.MarkConfirmations(cmd, "append", "skip-erased", "skip-equal")
}

func (c *topicImport) parseFlags() (err error) {
	if c.Partitions < 0 {
		return command.Usagef("--partitions is %d; use 1 or more", c.Partitions)
	}
	if (c.SkipErased || c.SkipEqual) && !c.Append {
		return command.Usagef("--skip-erased and --skip-equal need --append")
	}
	c.Configs, err = cli.ParseAssignments(c.configs)
	return err
}

func (c *topicImport) run(ctx context.Context) (result transfer.Result, err error) {
	err = withTransfer(ctx, c.Globals, func(cluster *transfer.Cluster) (err error) {
		c.Upload = func(ctx context.Context, lines []byte) error { return c.upload(ctx, cluster, lines) }
		result, err = cluster.Import(ctx, c.Request)
		return err
	})
	return result, err
}

// upload implements transfer.Request.Upload.
func (c *topicImport) upload(ctx context.Context, cluster *transfer.Cluster, lines []byte) error {
	method, path := http.MethodPost, "/v1/topics/"+url.PathEscape(c.Topic)+"/records"
	if lines == nil {
		method, path = http.MethodGet, "/v1/access?operation=delete&resource=topic:"+url.QueryEscape(c.Topic)
	}
	_, err := c.callAPI(ctx, cluster, method, path, lines)
	return err
}

// callAPI sends a request to the HTTP API of the brokers' cluster. One without lines comes before the first
// write, so it waits only for a node that asks for patience.
func (c *topicImport) callAPI(ctx context.Context, cluster *transfer.Cluster, method, path string, lines []byte) (body []byte, _ error) {
	flags := *c.Globals
	flags.HTTPNamed = true // The default address will do, because the request names the brokers' cluster.
	api, err := flags.NodeAPI()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	id, err := cluster.Library.ClusterID(ctx)
	if err != nil {
		return nil, err
	}
	attempts := 0
	err = transfer.Retry(ctx, func(ctx context.Context) (final bool, err error) {
		request, err := http.NewRequestWithContext(ctx, method, api.BaseURL(api.Named[attempts%len(api.Named)])+path, bytes.NewReader(lines))
		if attempts++; err != nil {
			return true, err
		}
		request.Header = http.Header{"Content-Type": {"application/jsonl"}, "Stela-Cluster": {id}}
		response, err := api.Do(request)
		if err == nil {
			defer response.Body.Close()
			body, err = io.ReadAll(response.Body)
		}
		switch cli.HTTPStatus(err) {
		case 0, http.StatusNotFound:
			return lines == nil && attempts >= len(api.Named), err
		case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			return false, err
		}
		return true, err
	})
	return body, err
}

func importTable(r transfer.Result) *command.Table {
	t := &command.Table{}
	t.Add("topic", r.Topic)
	t.Add("imported", r.Imported)
	t.Add("already there", r.Present)
	if r.Removed > 0 {
		t.Add("compacted or deleted since", r.Removed)
	}
	if r.Skipped > 0 {
		t.Add("left out as possibly erased", r.Skipped)
	}
	if r.Finished > 0 {
		t.Add("left out as finished", r.Finished)
	}
	if r.Aborted > 0 {
		t.Add("left out as aborted", r.Aborted)
	}
	return t
}

// withTransfer connects to the cluster, and prints progress while use runs.
func withTransfer(ctx context.Context, g *cli.Globals, use func(*transfer.Cluster) error) error {
	kafka, err := g.ConnectToLeaders(ctx)
	if err != nil {
		return err
	}
	defer kafka.Close()
	library, err := g.Library()
	if err != nil {
		return err
	}
	defer library.Close()
	progress := backups.StartProgress(g.Err, "waiting for the cluster")
	defer progress.Stop()
	return use(&transfer.Cluster{Kafka: kafka, Library: library, Progress: progress.Set, Note: func(format string, args ...any) {
		progress.Print(cli.NoteLine(format, args...))
	}})
}

// openInput returns input that can be read several times, for which a pipe goes to a temporary file.
func openInput(g *cli.Globals, args []string) (input *io.SectionReader, done func(), err error) {
	path, err := fileArgument(g, args)
	in, done := g.In, func() {}
	switch {
	case err != nil:
		return nil, nil, err
	case path != "":
		file, err := os.Open(path)
		if err != nil {
			return nil, nil, err
		}
		in, done = file, func() { file.Close() }
	case command.IsTerminal(in):
		return nil, nil, command.Usagef("name the topic and then the file, or pipe an export into the command")
	}
	if file, ok := in.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			start, err := file.Seek(0, io.SeekCurrent)
			return io.NewSectionReader(file, start, info.Size()-start), done, err
		}
	}
	defer done()
	defer backups.StartProgress(g.Err, "reading the input").Stop()
	file, err := os.CreateTemp("", "stela-import-")
	var size int64
	if err == nil {
		err = os.Remove(file.Name()) // Not even a crash leaves the records behind.
	}
	if err == nil {
		size, err = io.Copy(file, in)
	}
	if err != nil {
		file.Close()
		return nil, nil, command.WithHint(fmt.Errorf("copy the input to a temporary file: %w", err), "name a regular file, or set TMPDIR")
	}
	return io.NewSectionReader(file, 0, size), func() { file.Close() }, nil
}

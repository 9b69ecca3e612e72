package index

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/stela-db/stela/log/record"
)

// ScanExport visits the state machine's rows in the export of a shard. It verifies the checksum last.
func ScanExport(shard record.Shard, export io.Reader, visit func(key, value []byte) error) error {
	in, prefix := &checksumReader{r: bufio.NewReader(export)}, stateKey(shard, nil)
	if string(in.next(len(exportMagic))) != exportMagic {
		return errors.Join(fmt.Errorf("shard %d: not an index export: %w", shard, record.ErrCorrupt), in.err)
	}
	return in.eachRow(func(key, value []byte) error {
		if key, isState := bytes.CutPrefix(key, prefix); isState {
			return visit(key, value)
		}
		return nil
	})
}

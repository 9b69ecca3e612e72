package index

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/record"
)

// ScanExport visits the state machine's rows in the export of a shard, which must fit into memory.
func ScanExport(shard record.Shard, export io.Reader, visit func(key, value []byte) error) (err error) {
	ix, err := Open(Config{FS: vfs.NewMem(), Dir: "index"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ix.Close()) }()
	if err := ix.Import(shard, export); err != nil {
		return err
	}
	rows, scanError := ix.Scan(shard, nil)
	for key, value := range rows {
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return scanError()
}

package rows

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/stela-db/stela/log/record"
)

// MaxRowBytes is the maximum size of a key, and of a value, in a snapshot.
const MaxRowBytes = 64 << 20

// Write writes a snapshot of the rows for which all calls visit. It returns errors of w and of all.
func Write(w io.Writer, all func(visit func(key, value []byte) error) error) error {
	buffer := bufio.NewWriter(w)
	err := all(func(key, value []byte) error {
		head := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(key))), uint64(len(value)))
		for _, part := range [][]byte{head, key, value} {
			if _, err := buffer.Write(part); err != nil {
				return fmt.Errorf("write a row: %w", err)
			}
		}
		return nil
	})
	if err == nil {
		err = buffer.WriteByte(0)
	}
	if err == nil {
		err = buffer.Flush()
	}
	if err != nil {
		return fmt.Errorf("write rows: %w", err)
	}
	return nil
}

// Read calls visit for every row of a snapshot, in order, until visit returns an error. visit may keep the slices.
// Read returns io.EOF or io.ErrUnexpectedEOF for an incomplete snapshot, and record.ErrCorrupt for a row
// above MaxRowBytes.
func Read(r io.Reader, visit func(key, value []byte) error) error {
	reader := bufio.NewReader(r)
	for {
		keyBytes, err := binary.ReadUvarint(reader)
		if err != nil {
			return fmt.Errorf("read the length of a key: %w", err)
		}
		if keyBytes == 0 {
			return nil
		}
		valueBytes, err := binary.ReadUvarint(reader)
		if err != nil {
			return fmt.Errorf("read the length of a value: %w", err)
		}
		if keyBytes > MaxRowBytes || valueBytes > MaxRowBytes {
			return fmt.Errorf("row of %d and %d bytes: %w", keyBytes, valueBytes, record.ErrCorrupt)
		}
		row, err := io.ReadAll(io.LimitReader(reader, int64(keyBytes+valueBytes)))
		if err != nil {
			return fmt.Errorf("read a row: %w", err)
		}
		if uint64(len(row)) != keyBytes+valueBytes {
			return fmt.Errorf("row of %d bytes, wanted %d: %w", len(row), keyBytes+valueBytes, io.ErrUnexpectedEOF)
		}
		if err := visit(row[:keyBytes], row[keyBytes:]); err != nil {
			return err
		}
	}
}

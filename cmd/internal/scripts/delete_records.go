package scripts

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
)

var deleteRecordsScript = script{
	name: "kafka-delete-records", summary: "delete the records of partitions before an offset",
	options: slices.Concat(connectionOptions, []option{
		{name: "offset-json-file", value: "FILE", help: `as {"partitions": [{"topic": "orders", "partition": 1, "offset": 10}], "version": 1}; -1 is the end`},
	}),
	run: runDeleteRecords,
}

func runDeleteRecords(ctx context.Context, c *call) error {
	if err := c.require("offset-json-file"); err != nil {
		return err
	}
	offsets, err := readOffsets(c.text("offset-json-file"))
	if err != nil {
		return err
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	fmt.Fprintln(c.out, "Executing records delete operation")
	deleted, err := command.DeleteRecords(ctx, adm, offsets)
	if err != nil && len(deleted) == 0 {
		return fmt.Errorf("delete records: %w", err)
	}
	fmt.Fprintln(c.out, "Records delete operation completed:")
	for _, o := range offsets.Sorted() {
		d, ok := deleted.Lookup(o.Topic, o.Partition)
		if !ok {
			d.Err = err
		}
		if d.Err != nil {
			fmt.Fprintf(c.out, "partition: %s-%d\terror: %v\n", o.Topic, o.Partition, d.Err)
			continue
		}
		fmt.Fprintf(c.out, "partition: %s-%d\tlow_watermark: %d\n", o.Topic, o.Partition, d.LowWatermark)
	}
	if err != nil {
		return fmt.Errorf("delete records: %w", err)
	}
	return nil
}

// readOffsets reads the file of --offset-json-file.
func readOffsets(file string) (kadm.Offsets, error) {
	entries, err := readPartitions(file)
	if err != nil {
		return nil, err
	}
	offsets := kadm.Offsets{}
	for i, p := range entries {
		if p.Offset == nil {
			return nil, command.Usagef("%s: entry %d needs an offset", file, i+1)
		}
		offsets.AddOffset(*p.Topic, *p.Partition, *p.Offset, -1)
	}
	return offsets, nil
}

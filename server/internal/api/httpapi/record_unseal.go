package httpapi

import (
	"context"

	"github.com/stela-db/stela/internal/sealed"
	"github.com/stela-db/stela/server/internal/api/browse"
)

// unseal opens the text in the parameter unseal with the first record of a page. It returns "" if there is no such
// text, or if the text was sealed with another record. The node does this for the console, because browsers offer
// ciphers only to pages that have come over TLS.
func (read *recordsRead) unseal(ctx context.Context, page *browse.Page) (string, error) {
	text := read.query["unseal"]
	if text == "" || len(page.Records) == 0 {
		return "", nil
	}
	first := &page.Records[0]
	if first.Clipped {
		request := browse.Request{Limits: read.Limits}
		request.From = browse.Position{First: first.Partition, Offsets: []int64{int64(first.Offset)}}
		request.Records, request.Clip, request.BytesOnly = 1, 0, true
		whole, err := browse.Read(ctx, read.topic, request)
		if err != nil || len(whole.Records) == 0 {
			return "", err
		}
		page.ScannedBytes += whole.ScannedBytes
		first = &whole.Records[0]
	}
	record := sealed.Record{Key: first.Key, Value: first.Value}
	for _, header := range first.Headers {
		record.Headers = append(record.Headers, header.Key, header.Value)
	}
	opened, _ := record.Open(text)
	return opened, nil
}

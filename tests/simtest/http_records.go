package simtest

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"
)

// recordsResponse has the members of the responses to a write and a read of records.
type recordsResponse struct {
	Records []struct {
		Partition int32
		Offset    int64
		Value     string
	}
}

// postRecords writes to the work topic over HTTP, and reads its newest records, each through a random
// node. It repeats a write only after 503. The check for duplicates thus finds a record that was stored
// despite that status, or that a node has forwarded twice.
func (w *Workload) postRecords(ctx context.Context) {
	random := rand.New(rand.NewPCG(1, 1)) // Drawing from w.random would change what the saved seeds do.
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) }}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: 15 * time.Second}
	send := func(method, query, body string) (status int, result recordsResponse) {
		url := fmt.Sprintf("http://%s/v1/topics/%s/records?%s", w.httpAddresses[random.IntN(len(w.httpAddresses))], workTopic, query)
		request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			panic("BUG: " + err.Error())
		}
		response, err := client.Do(request)
		if err != nil {
			return 0, result
		}
		defer func() { _ = response.Body.Close() }()
		if json.NewDecoder(response.Body).Decode(&result) != nil {
			return 0, recordsResponse{}
		}
		return response.StatusCode, result
	}
	for number := 0; w.idle(ctx, random, time.Second) == nil; {
		// A write with an unknown outcome may be overtaken, so each record is a producer of its own.
		value := fmt.Sprintf("h%d 0", number)
		status, stored := send(http.MethodPost, fmt.Sprint("partition=", number%workPartitions), value)
		if status == http.StatusCreated {
			w.history.Acked(stored.Records[0].Partition, stored.Records[0].Offset, value)
		}
		if status != http.StatusServiceUnavailable {
			number++
		}
		if random.IntN(5) > 0 { // A read costs the simulation more than a write.
			continue
		}
		_, newest := send(http.MethodGet, "direction=backward&limit=3", "")
		for _, r := range newest.Records {
			w.history.Saw(r.Partition, r.Offset, r.Value)
		}
	}
}

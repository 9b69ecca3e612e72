package interfaces

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
)

// A site is a node with the data and the clients of one size. It is used from one goroutine.
type site struct {
	Settings
	node Node
	// counts has the sizes, and also "run", which is unique for each trial, and "i", which counts the repetitions of each.
	counts map[string]int
	texts  map[string]string // the other variables of commands and requests
	keys   []string          // of each record
	values [][]byte

	kafka    *kgo.Client
	library  *client.Client
	producer *client.Producer
	web      *http.Client
	drivers  map[string]*driver // by language, once it has been used
	shop     *process.Process   // nil until the services are prepared

	started    cost         // when the measured part of the trial began
	responses  bytes.Buffer // the bodies that it has received since
	hasPrinted bool         // whether it has run a command since
}

func newSite(settings Settings, node Node, records int) (*site, error) {
	share := func(divisor int) int { return max(1, records/divisor) }
	s := &site{
		Settings: settings, node: node, drivers: map[string]*driver{}, web: &http.Client{Transport: &http.Transport{DisableCompression: true}},
		texts: map[string]string{"kafka": node.Kafka, "http": node.HTTP},
		counts: map[string]int{
			"records": records, "streams": share(10), "events": share(10), "jobs": share(20), "orders": share(50), "rare": share(100),
			"topics": share(100), "versions": share(500), "requests": min(50, max(1, settings.Records/2000)), "one": 1,
		},
	}
	err := s.generate()
	if err != nil {
		return nil, err
	}
	if s.kafka, err = kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression())); err != nil {
		return nil, err
	}
	if s.library, err = client.New(client.Config{Brokers: []string{node.Kafka}, HTTP: []string{node.HTTP}}); err != nil {
		s.kafka.Close()
		return nil, err
	}
	if s.producer, err = s.library.Producer(client.ProducerConfig{}); err != nil {
		s.library.Close()
		s.kafka.Close()
		return nil, err
	}
	return s, nil
}

func (s *site) close() {
	for _, d := range s.drivers {
		d.close()
	}
	if s.shop != nil {
		s.shop.Kill()
	}
	s.web.CloseIdleConnections()
	s.producer.Close()
	s.library.Close()
	s.kafka.Close()
}

// orderSchema describes the values for Avro.
const orderSchema = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"customer","type":"string"},` +
	`{"name":"note","type":"string"},{"name":"lines","type":{"type":"array","items":{"type":"record","name":"Line","fields":` +
	`[{"name":"sku","type":"string"},{"name":"price","type":"long"}]}}}]}`

// generate makes the records, and the files that commands and requests read. The seed also chooses how long the values
// are, and how much of their text needs escapes or is not ASCII.
func (s *site) generate() error {
	random := rand.New(rand.NewPCG(s.Seed, 0))
	words := []string{"deliver", "to", "the", "back", "door", "before", "noon", "Tromsø", `"fragile"`, "東京", "a\nb"}
	words, maxWords, maxLines := words[:7+random.IntN(5)], 4+random.IntN(30), 2+random.IntN(8)
	streams, order := s.counts["streams"], random.Perm(s.counts["records"])
	var lines bytes.Buffer
	for i, place := range order {
		note, items := make([]string, 1+random.IntN(maxWords)), make([]string, 1+random.IntN(maxLines))
		for j := range note {
			note[j] = words[random.IntN(len(words))]
		}
		for j := range items {
			items[j] = fmt.Sprintf(`{"sku":"SKU%d","price":%d}`, random.IntN(1000), random.IntN(10_000))
		}
		key := "k" + strconv.Itoa(place%streams)
		value := fmt.Appendf(nil, `{"id":%d,"customer":"c%d","note":%q,"lines":[%s]}`, i, place, strings.Join(note, " "), strings.Join(items, ","))
		s.keys, s.values = append(s.keys, key), append(s.values, value)
		fmt.Fprintf(&lines, "%s=%s\n", key, value)
	}
	schema, err := json.Marshal(orderSchema)
	s.texts["value"], s.texts["schema"] = string(s.values[0]), string(schema)
	write := func(name string, data []byte) error { return os.WriteFile(s.path(name), data, 0o644) }
	return errors.Join(err, write("lines", lines.Bytes()), write("order.avsc", []byte(orderSchema)))
}

func (s *site) path(name string) string { return filepath.Join(s.node.Dir, name) }

// expand replaces variables such as $records.
func (s *site) expand(text string) string {
	return os.Expand(text, func(name string) string {
		if text, ok := s.texts[name]; ok {
			return text
		}
		return strconv.Itoa(s.counts[name])
	})
}

func (s *site) do(ctx context.Context, a action) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel() // This also ends the subscriptions that the action has left open.
	return a(s, ctx)
}

// printed returns the output of the trial's last command, or else its responses.
func (s *site) printed() ([]byte, error) {
	if s.hasPrinted {
		return os.ReadFile(s.path(outputFile))
	}
	return s.responses.Bytes(), nil
}

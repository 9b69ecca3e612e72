package framework_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

type summand int

func (summand) EventType() string { return "summand" }

// The summands that cannot be folded.
const (
	failsInFold     = -1
	failsInEncoding = -2
)

func sumDefinition() framework.Definition {
	sums := state.NewTable[float64]("sum")
	return framework.Definition{
		Name: "sums", Topic: "sums", Partitioned: []string{"sums"}, StateVersion: 1,
		Decoders: map[string]event.Decoder{"sums": {Types: map[string]func([]byte) (event.Event, error){"summand": event.JSON[summand]}}},
		Fold: func(tx *state.Tx, e event.StoredEvent) (err error) {
			sums.Update(tx, func(sum *float64, _ bool) {
				n := e.Data.(summand)
				switch *sum += float64(n) * float64(e.Version); n {
				case failsInFold:
					err = errors.New("bad summand")
				case failsInEncoding:
					*sum = math.NaN()
				}
			}, e.Stream)
			return err
		},
	}
}

// The rows and the parked events do not depend on how many records are folded at once.
func TestFoldInAnyBatches(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	bad := map[int]string{1500: fmt.Sprint(failsInFold), 1700: fmt.Sprint(failsInEncoding), 2900: "no JSON"}
	var records []client.Record
	end := client.Offsets{}
	for i := range 3000 {
		key, value := random.IntN(60), fmt.Sprint(i)
		if bad[i] != "" {
			key, value = i, bad[i]
		}
		partition := int32(key % 6)
		offset := end.Offset("sums", partition)
		end.Set("sums", partition, offset+1)
		records = append(records, client.Record{
			Topic: "sums", Partition: partition, Offset: offset, Key: fmt.Append(nil, key), Value: []byte(value),
			Headers: []client.Header{
				{Name: event.HeaderID, Value: fmt.Append(nil, i)},
				{Name: event.HeaderType, Value: []byte("summand")},
				{Name: event.HeaderSource, Value: []byte(event.Source("sums"))},
				{Name: event.HeaderTime, Value: []byte("2020-01-01T00:00:00Z")},
			},
		})
	}
	digests := map[string][]int{}
	for _, size := range []int{1, 700, 1200, 3000} {
		database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "sums"})
		if err != nil {
			t.Fatal(err)
		}
		core := framework.NewCore(sumDefinition(), database)
		for batch := range slices.Chunk(slices.Concat(records, records), size) { // The second time they are skipped.
			if err := core.Fold(batch); err != nil {
				t.Fatal(err)
			}
		}
		tx := database.Begin()
		digest, err := tx.Digest()
		if parked := tx.CountParked(state.ParkedEvents); parked != int64(len(bad)) || !tx.ParkedOffsetsMatch() || !digest.Cut.Includes(end) || !tx.CausesComplete().Includes(end) {
			t.Errorf("batches of %d: %d parked, folded to %s of %s", size, parked, digest.Cut, end)
		}
		tx.Discard()
		if err := errors.Join(err, database.Close()); err != nil {
			t.Fatal(err)
		}
		digests[digest.String()] = append(digests[digest.String()], size)
	}
	if len(digests) != 1 {
		t.Errorf("batch sizes by digest: %v", digests)
	}
}

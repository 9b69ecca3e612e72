package framework

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"maps"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/state"
)

type reaction = checkpoints.Reaction

func (in *Input) reaction() reaction {
	r := reaction{Topic: in.Topic, Type: in.Type}
	if in.Foreign {
		r = reaction{Topic: in.Topic, Foreign: true}
	}
	if !in.before.IsZero() {
		return r.Before(in.before)
	}
	return r
}

// reactions returns all reactions in a fixed order. A plain Definition may react to all that it decodes.
func (d *Definition) reactions() (all []reaction) {
	for _, topic := range d.Inputs {
		decoder, _ := d.decoder(topic)
		types, foreign := maps.Keys(decoder.Types), true
		if t := d.trusted[topic]; t != nil {
			types, foreign = maps.Keys(t.reactions), t.foreign != nil
		} else if d.sources[topic] != nil {
			types, foreign = maps.Keys(d.sources[topic]), false
		}
		for _, name := range slices.Sorted(types) {
			all = append(all, d.withEarlier(reaction{Topic: topic, Type: name})...)
		}
		if foreign {
			all = append(all, d.withEarlier(reaction{Topic: topic, Foreign: true})...)
		}
	}
	return all
}

// Input decodes a record of one of the definition's Inputs for Decide. If the database knows the
// topic's id, the decision records the input's position. A stream must then get the inputs of each
// partition in order.
func (c *Core) Input(r *client.Record) (Input, error) {
	tx := c.database.Begin()
	defer tx.Discard()
	in, reason := c.readInput(new(*r), tx.InputTopicID(r.Topic))
	if reason != "" {
		return Input{}, errors.New(reason)
	}
	chosen, _ := in.Data.(routed)
	return in, cmp.Or(chosen.failure, tx.Err())
}

// readInput decodes a record, or says why it has to be parked. Without the id of its topic, the
// input has no position that a watermark could cover.
func (c *Core) readInput(r *client.Record, topicID string) (in Input, reason string) {
	var err error
	in.StoredEvent, err = c.decode(r)
	if in.record, in.hashes = r, new(fingerprint); topicID != "" {
		in.partition = watermarkPartition(topicID, r.Partition)
	}
	if !c.definition.assignStart(&in, r.Time) {
		in.Data, err = unread(in.Type), nil
	}
	return in, parkReason(&in.StoredEvent, err)
}

// Streams returns the streams that this release chooses for an input. Only an input of OnEach has several.
func (c *Core) Streams(in *Input) []string {
	if r, ok := in.Data.(routed); ok && r.targets != nil {
		return r.targets
	}
	if stream := c.definition.streamFor(in.StoredEvent); stream != "" {
		return []string{stream}
	}
	return nil
}

// shareAmong marks an input of On to which another release may have given several streams, so that their
// events get different ids.
func (in *Input) shareAmong(streams []string) {
	if r, ok := in.Data.(routed); ok && r.targets == nil {
		r.targets = streams
		in.Data = r
	}
}

// forStream returns the input as one of its streams gets it, and the seed of its events' ids.
func (in *Input) forStream(stream string) (_ *Input, seed string) {
	r, ok := in.Data.(routed)
	if !ok || r.targets == nil && r.target == stream {
		return in, in.ID
	}
	single := *in
	single.Data = routed{named: r.named, id: r.id, target: stream, layout: r.layout}
	if r.targets == nil {
		return &single, in.ID
	}
	return &single, stream + "\x00" + in.ID
}

// withOrigin returns an input of On with the origin of its cause, from which the keys of its calls and timers derive.
func (in *Input) withOrigin(origin string) *Input {
	r, ok := in.Data.(routed)
	if !ok {
		return in
	}
	marked := *in
	r.origin = origin
	marked.Data = r
	return &marked
}

// rejection returns the entry for the list of rejected inputs.
func (c *Core) rejection(in *Input, reason string) state.RejectedInput {
	rejected := state.RejectedInput{
		Topic: cmp.Or(in.Topic, c.definition.Topic), Partition: in.Partition, Offset: in.Offset, Key: in.Stream,
		Reason: reason, Preview: string(in.Value[:min(len(in.Value), 256)]), At: in.Time,
	}
	if in.Topic == "" {
		rejected.Partition, rejected.Offset = -1, -1
		rejected.ID = in.Type + " " + in.ID
		if _, isBound := in.Data.(named); isBound && c.definition.personal.used { // Its handler may encrypt any member.
			rejected.Preview = ""
		}
	}
	if r, ok := in.response(); ok && !c.definition.personal.used {
		text, _ := r.MarshalJSON() // A response need not have JSON.
		rejected.Preview = string(text)
	}
	return rejected
}

// shortHash returns so many characters of a text's hash.
func shortHash(text string, length int) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:length])[:length]
}

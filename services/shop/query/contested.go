package query

import (
	"strings"

	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/state"
)

// outsideSuffix follows the id of an order from outside in the indexes, if the id is contested. No
// valid id contains it.
const outsideSuffix = "~outside"

// listingsOf returns the listings under an id, and under the id with outsideSuffix.
func listingsOf(d *api.Document) (listings [2]listing) {
	own := d.Select(false)
	listings[0] = listingOf(&own)
	if d.Contested() {
		outside := d.Select(true)
		listings[1] = listingOf(&outside)
	}
	return listings
}

func relistBoth(tx *state.Tx, id string, before, after [2]listing) {
	relist(tx, id, before[0], after[0])
	if before[1] != after[1] {
		relist(tx, id+outsideSuffix, before[1], after[1])
	}
}

// listed returns the id and the document of an entry of the indexes.
func listed(tx *state.Tx, entry string) (string, api.Document) {
	id, outside := strings.CutSuffix(entry, outsideSuffix)
	d, _ := documents.Get(tx, id)
	return id, d.Select(outside)
}

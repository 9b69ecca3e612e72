package kafka

import (
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// RandomRequests calls visit with some random requests forevery key and version that is served.
func RandomRequests(visit func(kmsg.Request)) {
	random := rand.New(rand.NewPCG(15, 16))
	for i := range apiTable {
		for version := apiTable[i].min; version <= apiTable[i].max; version++ {
			if apiTable[i].supports(version) {
				visit(randomRequest(random, apiTable[i].key, version))
			}
		}
	}
}

package httpapi

import (
	"encoding/hex"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

// streamPattern ends in the stream's name. That is the key of its records, which may be empty.
const streamPattern = topicPattern + "/streams/{stream}"

// A streamHandler appends to, reads, lists and truncates the streams of an event store.
type streamHandler struct {
	store         *streamStore
	guard         *guard
	audit         *auditor
	history       *histories
	memory        *responseMemory
	coldReads     *coldReads
	subscriptions *subscriptions
	timeout       time.Duration // how long a read waits for a version
}

func (h *streamHandler) addRoutes(routes *router) {
	routes.addThrottled("POST", streamPattern, "stream_append", onTopic(access.Write), access.ProducerByteRate, h.append)
	routes.addSubscribable(streamPattern, "stream_read", h.read)
	routes.addThrottled("GET", topicPattern+"/streams", "stream_list", onTopic(access.Read), access.ConsumerByteRate, h.list)
	routes.addThrottled("POST", topicPattern+"/append", "topic_append", onTopic(access.Write), access.ProducerByteRate, h.appendAtomic)
	routes.addThrottled("DELETE", streamPattern, "stream_truncate", onTopic(access.Delete), access.ProducerByteRate, h.truncate)
	routes.addHint("PUT", streamPattern, "append with POST and Expected-Version")
	routes.addHint("PATCH", streamPattern, "append with POST and Expected-Version")
}

const streamVersionHeader = "Stream-Version"

// setVersion sets the headers with the stream's version. The entity tag also has the topic's ID,
// because versions start again in a topic that was deleted and created again.
func (h *streamHandler) setVersion(response *fasthttp.Response, topic record.TopicID, version int64) {
	text := strconv.FormatInt(version, 10)
	response.Header.Set(streamVersionHeader, text)
	if version >= 0 {
		response.Header.Set("Etag", `"`+h.history.mark(text+"-"+hex.EncodeToString(topic[:]))+`"`)
	}
}

func noStream(r *httpserver.Request) *problem {
	return newProblem(fasthttp.StatusNotFound, "no-stream", "no such stream",
		"topic %s has no event with the key %q", r.Variable("topic"), truncate(r.Variable("stream")))
}

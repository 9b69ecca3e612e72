package interfaces

import (
	"fmt"
	"slices"
)

// These cells are the baselines of cells in other features.
const (
	produceMany   = "Kafka: produce"
	produceOne    = "Kafka: produce one record"
	fetchAll      = "Kafka: fetch"
	readRecords   = "HTTP: read records"
	getTopic      = "HTTP: describe a topic"
	describeTopic = "stela: topic describe"
	produceLines  = "stela: produce"
	consumeJSON   = "stela: consume -o json"
	appendOne     = "HTTP: append one event"
	appendMany    = "HTTP: append in thousands"
	readEvents    = "HTTP: read a topic's events"
	readShort     = "HTTP: read a short stream"
	listStreams   = "HTTP: list streams"
)

const (
	// customer is a text that each value has once.
	customer   = "customer"
	anyVersion = "Expected-Version: any"
	eventStore = `"eventstore.enable":"true"`
	members    = `"specversion":"1.0","id":"$run-$i","type":"placed","source":"/bench","data":$value`
	oneEvent   = "[{" + members + "}]"
)

// features returns all cells. What a feature creates stays on the node, so those that read the whole node come first.
func features() []feature {
	return []feature{backups(), records(), transfers(), events(), tags(), subscriptions(), queues(), schemas(), administration(), services()}
}

func create(topic string, partitions int, configs string) action {
	return send("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d,"configs":{%s}}`, topic, partitions, configs))
}

// fillTopics creates the topics and the backup that several features read.
func fillTopics() action {
	return steps(
		create("plain", 6, ""), produce("plain", "", "records"), create("store", 6, eventStore), produce("store", "", "records"),
		create("ledger", 1, eventStore), library(golang, "fill ledger long $events"), library(golang, "append ledger short 10"), create("sent", 1, ""),
		stela("backup create backup"),
	)
}

func backups() feature {
	const download, verify = "HTTP: download a backup", "stela: backup verify --no-restore"
	return feature{"backup", steps(), []cell{
		{download, "records", "", "", get("/v1/backup")},
		{"stela: backup create", "records", download, "", stela("backup create backup$run")},
		{verify, "records", download, "", stela("backup verify backup --no-restore")},
		{"stela: restore", "records", verify, "", stela("restore --from backup --data restored$run")},
	}}
}

func records() feature {
	const read, consume, search = "/v1/topics/plain/records?", "stela: consume", "HTTP: search for a text"
	const feed, all = "/console/v1/topics/~plain/records?clip=2048&direction=backward&limit=50", "consume plain --from-beginning --exit"
	written := create("w$run", 6, "")
	return feature{"records", steps(), []cell{
		{fetchAll, "records", "", "", fetch("plain", "records")},
		{getTopic, "requests", "", "", often(get("/v1/topics/plain"))},
		{describeTopic, "one", "", "", stela("topic describe plain")},
		{readRecords, "records", fetchAll, customer, pages(read + "limit=10000")},
		{"HTTP: read records in hundreds", "records", readRecords, customer, pages(read + "limit=100")},
		{"HTTP: read records backward", "records", readRecords, customer, pages(read + "limit=10000&direction=backward")},
		{search, "records", fetchAll, "", pages(read + "text=absent")},
		{"HTTP: search for a key", "records", search, "", pages(read + "key=k0")},
		{"HTTP: search for a field", "records", search, "", pages(read + "field=customer=c0")},
		{consume, "records", fetchAll, customer, stela(all)},
		{consumeJSON, "records", consume, customer, stela(all + " -o json")},
		{"stela: consume --group", "records", consume, customer, stela(all + " --group g-$run")},
		{"stela: consume --tail", "one", describeTopic, customer, stela("consume plain --tail 10 --exit")},
		{"stela: replay", "records", consume, customer, stela("replay plain")},
		{"Go: Replay", "records", fetchAll, "\n", (*site).replayWithGo},
		{"console: newest messages", "requests", getTopic, customer, often(get(feed))},
		{"console: download", "records", readRecords, customer, cursors("/console/v1/topics/~plain/records?limit=10000", "Accept: application/jsonl")},
		{"console: losses of a config", "requests", getTopic, "", page("/v1/topics/~plain/losses?config=retention.ms&value=1")},
		{"console: story", "records", search, "", cursors("/console/v1/story?id=k0&clip=2048")},
		{produceMany, "records", "", "", last(written, produce("w$run", "", "records"))},
		{produceOne, "requests", "", "", often(produce("sent", "", "one"))},
		{"HTTP: write records", "records", produceMany, "", steps(written, upload("/v1/topics/w$run/records", "%s", "\n", recordLine, "Content-Type: application/jsonl"))},
		{"HTTP: write one record", "requests", produceOne, "", often(send("POST /v1/topics/sent/records", "$value", "Content-Type: text/plain"))},
		{produceLines, "records", produceMany, "", last(written, stela("produce w$run -k = <lines"))},
		{"Go: Produce", "records", produceMany, "", last(written, (*site).produceWithGo)},
	}}
}

func transfers() feature {
	const export, load = "stela: topic export", "stela: topic import"
	return feature{"export and import", steps(stela("topic export plain plain.jsonl"), stela("topic export store store.jsonl")), []cell{
		{export, "records", consumeJSON, customer, stela("topic export plain")},
		{export + " of events", "records", export, customer, stela("topic export store")},
		{load, "records", produceLines, "", stela("topic import w$run plain.jsonl")},
		{load + " of events", "records", load, "", stela("topic import w$run store.jsonl")},
		{"stela: topic restore", "records", load, "", stela("topic restore plain --from backup --as w$run")},
	}}
}

func events() feature {
	const stream, readLong, erase = "/v1/topics/ledger/streams/", "HTTP: read a long stream", "stela: stream erase"
	written := create("w$run", 6, eventStore)
	return feature{"events", steps(), slices.Concat([]cell{
		{"Kafka: produce events", "records", produceMany, "", last(written, produce("w$run", "", "records"))},
		{appendMany, "records", produceMany, "", steps(written, upload("/v1/topics/w$run/streams/s", "[%s]", ",", plainEvent, anyVersion))},
		{appendOne, "requests", produceOne, "", often(send("POST "+stream+"s$run", oneEvent, anyVersion))},
		{"HTTP: append with whole-stream", "requests", appendOne, "", often(send("POST "+stream+"long", oneEvent, anyVersion, "Prefer: whole-stream"))},
		{readEvents, "records", readRecords, customer, pages("/v1/topics/store/events?limit=1000")},
		{readLong, "events", readEvents, customer, pages(stream + "long?limit=1000")},
		{readShort, "requests", getTopic, customer, often(get(stream + "short"))},
		{"HTTP: read a produced stream", "requests", readShort, customer, often(get("/v1/topics/store/streams/k$i"))},
		{listStreams, "streams", readEvents, `"version"`, pages("/v1/topics/store/streams?limit=1000")},
		{"stela: stream append", "one", describeTopic, "", stela("stream append ledger long --expect any --id $run --type placed --data $value")},
		{"stela: stream read", "events", readLong, customer, stela("stream read ledger long")},
		{"stela: stream read -o json", "events", readLong, customer, stela("stream read ledger long -o json")},
		{"stela: stream list", "streams", listStreams, "\n", stela("stream list store")},
		{"Go: Streams", "streams", listStreams, "\n", (*site).listWithGo},
		{"console: streams", "requests", getTopic, "", page("/v1/topics/~store/streams?prefix=k1")},
		{"console: a stream", "requests", readShort, customer, often(send("GET /console/v1/topics/~ledger/streams/~long?direction=backward&from=end&limit=10", "", "Prefer: records"))},
	},
		libraries("append one event", "requests", appendOne, "append ledger s$run $requests"),
		libraries("append in hundreds", "events", appendMany, "fill ledger s$run $events"),
		libraries("read a long stream", "events", readLong, "read ledger long $events"),
		libraries("handle a command", "requests", appendOne, "handle ledger long 1", "handle ledger long $requests"),
		[]cell{
			{"stela: convert a topic", "records", produceLines, "", last(create("w$run", 6, ""), produce("w$run", "", "records"), stela("topic alter w$run -c eventstore.enable=true"))},
			{erase, "one", describeTopic, "", last(library(golang, "append ledger s$run 10"), stela("stream erase ledger s$run --before end"))},
			{erase + "-record", "one", erase, "", last(create("w$run", 1, eventStore), send("POST /v1/topics/w$run/records", "$value", "Content-Type: text/plain"),
				stela("stream erase-record w$run --partition 0 --offset 0"))},
			{"HTTP: list erasures", "requests", getTopic, "", often(get("/v1/topics/ledger/erasures"))},
		},
	)}
}

func tags() feature {
	const query, tagged, common = "/v1/topics/tagged/events?limit=1000&", eventStore + `,"eventstore.tags":"true"`, "HTTP: a tag of all events"
	const spread = "HTTP: a tag of every hundredth event"
	fill := func(topic string) action {
		return steps(create(topic, 1, tagged), upload("/v1/topics/"+topic+"/append", `{"events":[%s]}`, ",", taggedEvent))
	}
	appendUnless := func(tags string) action {
		return often(send("POST /v1/topics/tagged/append", `{"events":[{"partitionkey":"p",`+members+`}],"condition":{"failIfEventsMatch":{"items":[{"tags":[`+tags+`]}]}}}`))
	}
	return feature{"tags", fill("tagged"), slices.Concat([]cell{
		{"HTTP: append with five tags", "records", appendMany, "", fill("w$run")},
		{common, "records", readEvents, customer, pages(query + "tag=all")},
		{spread, "rare", common, customer, pages(query + "tag=course:0")},
		{"HTTP: a tag of ten events", "requests", readShort, customer, often(pages(query + "tag=student:$i"))},
		{"HTTP: two common tags that never meet", "records", common, "", pages(query + "tag=a:0&tag=b:0")},
		{"HTTP: append unless a new tag exists", "requests", appendOne, "", appendUnless(`"new:$run-$i"`)},
		{"HTTP: append unless a rare and a common tag meet", "requests", appendOne, "", appendUnless(`"all","new:$run-$i"`)},
		{"stela: stream follow --tag", "rare", spread, customer, stela("stream follow tagged --tag course:0 -n $rare")},
	}, libraries("query a tag", "rare", spread, "query tagged course:0 $rare"))}
}

func subscriptions() feature {
	const catchUp = "HTTP: subscribe to a topic"
	return feature{"subscriptions", steps(), slices.Concat([]cell{
		{catchUp, "records", readEvents, "", subscribe("/v1/topics/store/events", "records")},
		{"HTTP: subscribe to a stream", "events", catchUp, "", subscribe("/v1/topics/ledger/streams/long", "events")},
		{"stela: stream follow", "records", catchUp, customer, stela("stream follow store -n $records")},
	}, libraries("subscribe", "events", catchUp, "subscribe store - $events"), []cell{
		{"HTTP: append beside idle subscribers", "requests", appendOne, "", last(
			each("topics", subscribe("/v1/topics/ledger/streams/idle$i", "")), often(send("POST /v1/topics/ledger/streams/s$run", oneEvent, anyVersion)))},
	})}
}

func queues() feature {
	const share, drain, receive = "Kafka: share consumer", "HTTP: receive and acknowledge", "queue receive q$run -n $jobs"
	queue := send("PUT /v1/queues/q$run", `{"topics":["jobs"]}`)
	dead := steps(queue, stela(receive+" --reject --error bench"), await(get("/v1/queues/q$run"), `"deadLetters":$jobs`, "one"))
	return feature{"queues", steps(create("jobs", 4, ""), produce("jobs", "", "jobs"), send("PUT /v1/queues/waiting", `{"topics":["jobs"]}`)), slices.Concat([]cell{
		{share, "jobs", fetchAll, "", last(queue, (*site).share)},
		{drain, "jobs", share, customer, last(queue, (*site).drain)},
		{"stela: queue receive", "jobs", drain, customer, last(queue, stela(receive))},
		{"stela: queue receive --reject", "jobs", drain, "", dead},
		{"stela: queue redrive", "jobs", drain, "", last(dead, stela("queue redrive q$run"))},
		{"stela: queue peek", "jobs", drain, "\n", stela("queue peek waiting -n $jobs")},
		{"stela: queue describe", "one", describeTopic, "", stela("queue describe waiting")},
		{"console: a queue", "requests", getTopic, "", page("/v1/queues/~waiting", "/v1/topics/~jobs/queues/~waiting/messages?limit=11")},
	},
		libraries("send a job", "requests", produceOne, "send sent - $requests"),
		libraries("work", "jobs", drain, "work jobs q$run $jobs"),
	)}
}

func schemas() feature {
	const subjects, list, register = "/schema-registry/subjects/", "HTTP: list subjects", "HTTP: register a schema"
	// Each of these schemas is new, and compatible with all others.
	const version = `{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"f${run}_$i\",\"type\":\"long\",\"default\":0}]}"}`
	return feature{"schemas", steps(
		stela("cluster config set schema.registry.enable=true"), stela("schema register avro-value order.avsc"), create("avro", 6, ""), (*site).produceAvro,
		each("topics", send("POST "+subjects+"s$i/versions", version)), each("versions", send("POST "+subjects+"long/versions", version)),
	), []cell{
		{list, "topics", listStreams, `"s`, get("/schema-registry/subjects")},
		{"HTTP: a schema by its id", "requests", getTopic, "", often(get("/schema-registry/schemas/ids/1"))},
		{"HTTP: look up a schema", "requests", getTopic, "", often(send("POST "+subjects+"avro-value", `{"schema":$schema}`))},
		{"stela: schema list", "topics", "stela: stream list", "\n", stela("schema list")},
		{"stela: schema check", "one", describeTopic, "", stela("schema check avro-value order.avsc")},
		{"stela: schema compare", "topics", getTopic, "", stela("schema compare --schema-registry http://$http/schema-registry")},
		{"console: schemas", "topics", list, `"subject"`, get("/console/schema-registry/schemas?latestOnly=true&omitText=true")},
		{"console: a subject", "requests", getTopic, "", page("/schema-registry/subjects/~long/versions/~latest", "/schema-registry/subjects/~long/versions")},
		{register, "requests", produceOne, "", often(send("POST "+subjects+"new$run-$i/versions", version))},
		{"HTTP: register a further version", "requests", register, "", often(send("POST "+subjects+"long/versions", version))},
		{"HTTP: read Avro", "records", readRecords, customer, pages("/v1/topics/avro/records?limit=10000")},
		{"HTTP: search for a field of Avro", "records", "HTTP: search for a field", "", pages("/v1/topics/avro/records?field=customer=c0")},
		{"stela: consume Avro", "records", consumeJSON, customer, stela("consume avro --from-beginning --exit")},
	}}
}

func administration() feature {
	const metadata, topics, listed, createOne = "Kafka: metadata", "HTTP: list topics", "stela: topic list", "Kafka: create a topic"
	queue := send("PUT /v1/queues/queue$i", `{"topics":["t$i"]}`)
	return feature{"administration", each("topics", create("t$i", 4, ""), (*site).commit, (*site).allow, queue), []cell{
		{metadata, "topics", "", "", (*site).metadata},
		{topics, "topics", metadata, `"name"`, get("/v1/topics")},
		{"HTTP: list groups", "topics", metadata, `"name"`, get("/v1/groups")},
		{"HTTP: list queues", "topics", metadata, `"name"`, get("/v1/queues")},
		{"HTTP: metrics", "topics", topics, "\n", get("/metrics")},
		{listed, "topics", topics, "\n", stela("topic list")},
		{"stela: group list", "topics", listed, "\n", stela("group list")},
		{"stela: queue list", "topics", listed, "\n", stela("queue list")},
		{"stela: acl list", "topics", listed, "\n", stela("acl list")},
		{"stela: cluster status", "topics", listed, "", stela("cluster status")},
		{"stela: debug bundle", "topics", "HTTP: metrics", "", stela("debug bundle bundle$run.tar.gz")},
		{"console: overview", "requests", getTopic, "", page("/v1/cluster/health")},
		{"console: topics", "topics", topics, `"name"`, get("/console/v1/topics?view=summary")},
		{"console: a topic", "requests", getTopic, "", page("/v1/topics/~t0")},
		{"console: a group", "requests", getTopic, "", page("/v1/groups/~g0")},
		{"console: preview of a reset", "requests", getTopic, "", page("/v1/groups/~g0/reset?topic=t0&to=earliest")},
		{"console: a queue among many", "requests", getTopic, "", page("/v1/queues/~queue0")},
		{"console: transactions", "requests", getTopic, "", page("/v1/transactions")},
		{"console: access", "topics", metadata, "User:", get("/console/v1/access/rules")},
		{"stela: group describe", "one", describeTopic, "", stela("group describe g0")},
		{"stela: group seek", "one", describeTopic, "", stela("group seek g0 --to start")},
		{"stela: topic create", "one", describeTopic, "", stela("topic create w$run")},
		{"stela: topic delete", "one", describeTopic, "", last(create("w$run", 4, ""), stela("topic delete w$run"))},
		{"stela: queue create", "one", describeTopic, "", stela("queue create q$run --topic t0")},
		{createOne, "requests", produceOne, "", often((*site).createTopic)},
		{"HTTP: create a topic", "requests", createOne, "", often(create("w$run-$i", 4, ""))},
		{"HTTP: change a topic", "requests", createOne, "", often(send("PATCH /v1/topics/t0", `{"configs":{"retention.ms":"1$run${i}000000"}}`))},
		{"HTTP: delete a topic", "requests", createOne, "", last(often(create("w$run-$i", 4, "")), often(send("DELETE /v1/topics/w$run-$i", "")))},
		{"HTTP: create a queue", "requests", createOne, "", often(send("PUT /v1/queues/q$run-$i", `{"topics":["t0"]}`))},
		{"HTTP: delete a queue", "requests", createOne, "", last(
			often(send("PUT /v1/queues/q$run-$i", `{"topics":["t0"]}`)), often(send("DELETE /v1/queues/q$run-$i", "")))},
	}}
}

package tidy

// layers says which packages of this module each package may import. A key applies to
// the directory and everything below it; the longest key wins. All packages may import those below
// internal, except testOnly.
//
// THINK HARD ABOUT THE LAYERING BEFORE CHANGING THIS TABLE.
var layers = map[string][]string{
	"log/record":                           {},
	"log/segment":                          {"log/record"},
	"log/index":                            {"log/record"},
	"log":                                  {"log/record", "log/segment", "log/index"},
	"replication":                          {"log", "log/record"},
	"server/internal/rows":                 {"log/record"},
	"server/internal/security/access":      {"log/record", "server/internal/rows"},
	"server/internal/security/auditlog":    {"log/record", "server/internal/security/access"},
	"server/internal/cluster/meta":         {"log/record", "server/internal/security/access", "server/internal/rows"},
	"server/internal/coordination/group":   {"log/record", "server/internal/rows"},
	"server/internal/patience":             {},
	"server/internal/freememory":           {},
	"server/internal/cluster/clock":        {"log/record", "replication"},
	"server/internal/disk/diskspace":       {"log", "replication"},
	"server/internal/partitions/producers": {"log/index", "log/record"},
	"server/internal/partitions/replicas":  {"log/record", "replication"},
	"server/internal/events/tags":          {"log/index", "log/record"},
	"server/internal/events/streams":       {"log/index", "log/record", "server/internal/events/tags"},
	"server/internal/coordination/coordinator": {
		"log/index", "log/record", "replication", "server/internal/cluster/clock", "server/internal/cluster/meta", "server/internal/coordination/group",
	},
	"server/internal/coordination/transaction": {"log/index", "log/record", "server/internal/rows"},
	"server/internal/disk/cleaner": {
		"log", "log/index", "log/record", "replication", "server/internal/cluster/clock", "server/internal/queues/delivery", "server/internal/cluster/meta",
	},
	"server/internal/partitions/layout":    {"log/index", "log/record", "replication", "server/internal/disk/cleaner"},
	"server/internal/partitions/snapshots": {"log", "log/index", "log/record", "replication", "server/internal/partitions/layout", "server/internal/events/streams"},
	"server/internal/cluster/rpc":          {"log/record", "replication", "server/internal/events/streams", "server/internal/events/tags", "server/internal/coordination/transaction"},
	"server/internal/recovery": {
		"log/index", "log/record", "log/segment", "replication",
		"server/internal/security/access", "server/internal/disk/cleaner", "server/internal/queues/delivery", "server/internal/coordination/group", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/partitions/producers", "server/internal/partitions/snapshots",
		"server/internal/events/streams", "server/internal/coordination/transaction",
	},
	"server/internal/events/eventstore": {
		"log/index", "log/record", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/cluster/rpc", "server/internal/events/streams",
		"server/internal/events/tags", "replication/transport",
	},
	"server/internal/events/subscription": {"log/index", "log/record", "server/internal/events/streams", "server/internal/events/tags"},
	"server/internal/api/browse":          {"log/record", "server/internal/events/subscription"},
	"server/internal/api/admin":           {"log/record", "replication/transport", "server/internal/partitions/broker", "server/internal/coordination/group", "server/internal/cluster/membership", "server/internal/cluster/meta", "server/internal/cluster/rpc", "server/internal/coordination/transaction"},
	"server/backup":                       {"log", "log/index", "log/record", "replication", "server/internal/security/access", "server/internal/disk/cleaner", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/partitions/snapshots", "server/internal/cluster/rpc", "server/internal/events/streams", "server/tier"},
	"server/internal/cluster/membership":  {"log/record", "replication", "server/internal/cluster/controller", "server/internal/cluster/meta"},
	"server/offline":                      {"log", "log/index", "log/record", "replication", "server/internal/partitions/broker", "server/internal/api/browse", "server/imports", "server/internal/queues/delivery", "server/internal/events/erasure", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/partitions/producers", "server/internal/recovery", "server/internal/events/subscription", "server/tier"},
	"server/imports":                      {"log/record", "server/internal/events/streams"},
	"server/internal/api/console":         {},
	"server/internal/api/registry":        {"log/record", "server/internal/security/access", "server/internal/partitions/broker", "server/internal/cluster/meta", "server/internal/events/subscription"},
	"server/internal/queues/delivery":     {"log/record", "server/internal/cluster/meta", "server/internal/rows"},
	"server/internal/queues/queue":        {"log/record", "server/internal/security/access", "server/internal/partitions/broker", "server/internal/queues/delivery", "server/internal/coordination/group", "server/internal/cluster/meta", "server/internal/cluster/rpc", "server/internal/events/subscription"},
	"server/internal/events/erasure": {
		"log", "log/index", "log/record", "replication",
		"server/internal/disk/cleaner", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/partitions/producers", "server/internal/cluster/rpc", "server/internal/events/streams", "server/internal/events/tags", "server/tier",
		"server/internal/queues/delivery", "server/internal/events/subscription",
	},
	"server/tier": {
		"log", "log/index", "log/record", "replication", "server/internal/disk/cleaner", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/cluster/rpc",
	},
	"server/internal/events/conversion": {
		"log/index", "log/record", "server/internal/disk/cleaner", "server/internal/partitions/layout", "server/internal/cluster/meta", "server/internal/cluster/rpc", "server/internal/events/streams",
	},
	"server/internal/cluster/controller": {
		"log", "log/index", "log/record", "replication", "server/internal/security/access", "server/internal/cluster/clock", "server/internal/cluster/meta", "server/internal/cluster/rpc",
	},
	"server/internal/partitions/broker": {
		"log", "log/index", "log/record", "replication",
		"server/internal/cluster/clock", "server/internal/cluster/controller", "server/internal/coordination/coordinator", "server/internal/disk/cleaner",
		"server/internal/disk/diskspace", "server/internal/partitions/producers", "server/internal/partitions/replicas", "server/internal/events/streams", "server/internal/coordination/transaction", "server/internal/security/access", "server/internal/cluster/meta", "server/internal/coordination/group",
		"server/internal/events/conversion", "server/internal/events/eventstore", "server/internal/partitions/layout", "server/internal/recovery", "server/internal/partitions/snapshots", "server/internal/cluster/rpc", "server/internal/events/subscription",
		"server/internal/events/erasure", "server/internal/events/tags", "server/internal/api/browse", "server/internal/queues/delivery", "server/tier",
	},
	"server/internal/api/kafka": {"log/record", "server/internal/partitions/broker", "server/internal/security/access", "server/internal/cluster/meta", "server/internal/coordination/group", "server/internal/coordination/transaction", "server/internal/queues/delivery", "server/internal/queues/queue"},
	"server/internal/api/collectors": {
		"log/record", "server/internal/partitions/broker", "server/internal/cluster/meta", "server/internal/coordination/group", "server/internal/api/admin", "server/internal/queues/queue",
	},
	"server/internal/api/httpapi": {
		"log/record", "server/internal/partitions/broker", "server/internal/events/eventstore", "server/internal/security/access", "server/internal/cluster/meta", "server/internal/coordination/group",
		"server/internal/events/erasure", "server/internal/events/streams", "server/internal/events/subscription", "server/internal/events/tags", "server/internal/api/admin", "server/internal/api/browse", "server/internal/queues/delivery", "server/internal/queues/queue",
		"server/backup", "server/imports", "server/internal/partitions/layout", "server/internal/cluster/membership", "server/internal/api/registry", "server/tier",
	},
	"server": {
		"log", "log/index", "log/record", "replication",
		"server/internal/security/access", "server/internal/security/auditlog", "server/internal/partitions/broker", "server/internal/cluster/meta", "server/internal/api/kafka", "server/internal/api/httpapi", "server/internal/recovery",
		"server/internal/api/admin", "server/internal/api/console", "server/internal/queues/queue", "server/backup", "server/internal/cluster/membership", "server/internal/api/browse", "server/internal/events/subscription", "server/tier",
		"server/internal/api/collectors", "server/internal/api/registry", "server/internal/freememory",
	},
	"client":              {},
	"services/shop":       {"client", "services"},
	"services":            {"client", "services/framework/internal/servicecmd", "services/framework/internal/survey"},
	"examples":            {"client", "services"},
	"bench":               {"client"},
	"bench/matrix":        {"bench", "services", "services/shop"},
	"bench/peers":         {},
	"cmd":                 {"server", "client", "services", "services/shop", "bench", "bench/matrix", "log", "log/record", "log/segment", "log/index", "server/backup", "server/offline", "server/imports", "server/tier"},
	"internal":            {},
	"internal/link":       {"log/record"},
	"internal/placed":     {"log/record"},
	"internal/recordline": {"log/record"},
	"tests":               {},
	"tests/directdisk":    {"log"},
	"tests/simtest":       {"client", "log", "log/index", "log/record", "log/segment", "replication", "server", "server/backup", "server/tier"},
	"tests/charttest":     {"client"},
	"tests/clients":       {"client", "server"},
	"tests/testtier":      {"server"},
	"tests/testcluster":   {"client", "server", "services", "services/shop"},

	"services/framework/internal/survey": {
		"client", "services/event", "services/state",
		"services/framework/internal/checkpoints", "services/framework/internal/deploy", "services/framework/internal/progress",
		"services/framework/internal/outbox",
	},
	"services/framework/internal/servicecmd": {
		"client", "services/state", "services/web", "services/internal/gatekeeper", "services/framework/internal/survey",
		"services/framework/internal/checkpoints", "services/framework/internal/deploy", "services/framework/internal/external",
		"services/framework/internal/oncall",
	},
}

// testOnly are the packages that only tests and other such packages may import.
var testOnly = []string{"tests", "internal/testkit"}

// homes says which directories may import an external package; the longest key wins. Product code may not import
// packages that are not in this table.
var homes = map[string][]string{
	"github.com/hashicorp/raft":               {"replication"},
	"github.com/hashicorp/go-hclog":           {"replication"},
	"github.com/cockroachdb/pebble/v2":        {"log/index", "services/state"},
	"github.com/cockroachdb/pebble/v2/vfs":    {"log", "services/state", "services/framework/frameworktest", "internal/testkit/crashdisk", "tests/directdisk", "internal/fsync", "internal/testkit/fulldisk", "internal/privatefs", "tests/simtest", "tests/testcluster"},
	"pgregory.net/rapid":                      {"services/framework/frameworktest"},
	"github.com/cenkalti/backoff/v7":          {"internal/retry"},
	"github.com/goccy/go-json":                {"services/internal/fastjson"},
	"github.com/valyala/fasthttp":             {"internal/httpserver", "server/internal/api/httpapi", "services/web"},
	"github.com/cespare/xxhash/v2":            {"server/internal/events/streams", "services/framework"},
	"github.com/klauspost/compress":           {"log/record"},
	"github.com/pierrec/lz4/v4":               {"log/record"},
	"github.com/twmb/franz-go/pkg/kmsg":       {"server", "client", "cmd", "bench", "internal/link", "internal/placed", "tests/simtest"},
	"github.com/twmb/franz-go/pkg/kbin":       {"client"},
	"github.com/twmb/franz-go/pkg/kerr":       {"server/internal/api/kafka", "client", "cmd", "bench", "internal/election", "internal/link", "internal/placed", "tests/simtest"},
	"github.com/twmb/franz-go/pkg/kgo":        {"client", "cmd", "bench", "internal/election", "internal/link", "internal/placed", "tests/simtest"},
	"github.com/twmb/franz-go/pkg/kadm":       {"client", "cmd", "bench", "internal/election", "internal/link", "tests/simtest", "tests/testtier"},
	"github.com/twmb/franz-go/pkg/sasl":       {"client"},
	"github.com/prometheus":                   {"internal/metrics", "server/internal/api/httpapi", "services/web"},
	"go.opentelemetry.io/otel":                {"client", "services", "internal/spans"},
	"go.opentelemetry.io/otel/sdk":            {"client/tracing"},
	"go.opentelemetry.io/otel/exporters":      {"client/tracing"},
	"github.com/spf13/cobra":                  {"cmd"},
	"github.com/spf13/pflag":                  {"cmd"},
	"go.yaml.in/yaml/v3":                      {"cmd", "internal/testkit/routetest"},
	"github.com/xdg-go/scram":                 {"server/internal/security/access"},
	"github.com/coreos/go-oidc/v3":            {"server/internal/security/access"},
	"github.com/go-jose/go-jose/v4":           {"server/internal/security/access", "internal/testkit/testtoken"},
	"github.com/google/uuid":                  {"client", "services", "cmd", "server/internal/cluster/meta", "server/internal/coordination/group"},
	"github.com/minio/minio-go/v7":            {"internal/blob", "internal/seaweed", "tests/testbucket"},
	"github.com/aws":                          {"internal/blob"},
	"gopkg.in/ini.v1":                         {"internal/blob"},
	"github.com/johannesboyne/gofakes3":       {"tests/testbucket"},
	"github.com/dustin/go-humanize":           {"cmd"},
	"github.com/bojanz/currency":              {"services/event"},
	"golang.org/x/sync":                       {"server", "bench", "internal/link"},
	"golang.org/x/sys":                        {"log", "cmd", "bench", "internal/frame", "internal/network"},
	"github.com/tidwall/gjson":                {"client", "internal/cloudevents", "internal/recordline", "server/internal/api/browse"},
	"github.com/twmb/avro":                    {"internal/schemas/formats", "internal/schemas/evolution"},
	"github.com/bufbuild/protocompile":        {"internal/schemas/formats", "internal/schemas/evolution"},
	"google.golang.org/protobuf":              {"tests/serializers", "internal/schemas/formats", "internal/schemas/evolution"},
	"github.com/jhump/protoreflect/v2":        {"internal/schemas/evolution"},
	"google.golang.org/genproto":              {"internal/schemas/formats"},
	"golang.org/x/term":                       {"cmd"},
	"golang.org/x/text":                       {"cmd", "internal/charset"},
	"github.com/HdrHistogram/hdrhistogram-go": {"bench"},
	"gonum.org/v1/plot":                       {"bench"},
	"github.com/nats-io/nats.go":              {"bench/peers"},
	"github.com/jackc/pgx/v5":                 {"bench/peers", "services/framework/postgres", "internal/testkit/testpostgres", "examples"},
	"github.com/rabbitmq/amqp091-go":          {"bench/peers"},
	"github.com/restatedev/sdk-go":            {"bench/peers"},

	"github.com/confluentinc":         {"tests/serializers"},
	"github.com/hamba/avro/v2":        {"tests/serializers"},
	"github.com/twmb/franz-go/pkg/sr": {"tests/serializers"},

	"github.com/magiconair/properties":           {"cmd/internal/scripts"},
	"github.com/pavlo-v-chernykh/keystore-go/v4": {"cmd/internal/scripts"},
	"github.com/santhosh-tekuri/jsonschema/v6":   {"internal/schemas/evolution"},
	"github.com/youmark/pkcs8":                   {"cmd/internal/scripts"},
	"software.sslmate.com/src/go-pkcs12":         {"cmd/internal/scripts"},

	// Of the standard library: log has the same name as our package, and slog replaces it.
	"log":    {},
	"unsafe": {},
}

// emptyNames are package names that do not say what the package is for.
var emptyNames = []string{"util", "utils", "common", "helpers", "misc", "base", "types", "shared", "manager", "impl"}

// shortFields are abbreviations that are not allowed as names of fields.
var shortFields = []string{"cfg", "cnt", "hdr", "idx", "len", "mgr", "msg", "num", "nxt", "pos", "ptr", "req", "res", "resp", "srv", "svc", "tmp", "val"}

// unfinished matches announcements of unfinished work in comments and scripts.
const unfinished = `\b(TODO|FIXME|XXX|HACK)\b|(?i)\b(for now|simplified|placeholder|stub|stubs|stubbed)\b`

// exceptions are places that may break a rule, with the reason. The key is what the failing test prints
// before the colon, such as "package.Name rule".
var exceptions = map[string]string{
	"services/framework.ownBuild state": "the executable is hashed once for all services of a process",
}

package servicecmd

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/commandline"
)

// options are the values of the flags.
type options struct {
	address                           string // of the service: --listen or --service
	brokers, http, data, allowedHosts string
	logLevel                          slog.Level
	logFormat                         string

	certs, user, passwordFile, tokenFile, mechanism string

	keyTopic, person string
	restoredTopic    string
	checkpointTopic  string
	confirmed        bool
	waitOnly         bool
	skipStreamCheck  bool
	insecure         flag.Value
	sample           uint

	component string
	install   bool
	json      bool
	choice    parkedChoice
}

// A subcommand is one thing that a program can do.
type subcommand struct {
	name, summary, example string
	flags                  func(*flag.FlagSet) // besides those of the login; may be nil
	run                    func(context.Context) error
}

// subcommands returns all subcommands. The first one is the default.
func (c *commandLine) subcommands() []subcommand {
	drop := "--key 42"
	if c.program.Shared {
		drop += " --component " + c.componentNames()[0]
	}
	all := []subcommand{
		{"serve", "Run the service until Ctrl-C (the default)", "--listen 127.0.0.1:8081 --data ./second", c.serveFlags, c.serve},
		{"status", "Show the status and the lag of a running instance", "--service 127.0.0.1:8081", nil, c.status},
		{"parked", "List the events that an instance cannot process", "", nil, c.calling(c.listParked)},
		{"parked replay", "Retry the parked events", "", nil, c.calling(c.replayParked)},
		{"parked drop", "Skip parked events permanently", drop, c.dropFlags, c.dropParked},
		{"rebuild", "Rebuild an instance's state from the log and compare it with the live one", "--switch", c.rebuildFlags, c.calling(c.rebuild)},
		{"confirm-restore", "Confirm that a restored topic has all of the service's events, or that its decisions on lost inputs are checked", "--topic " + cmp.Or(c.program.Topic, "TOPIC"), c.confirmRestoreFlags, c.confirmRestore},
	}
	if c.program.ServeOnly {
		all[0].example = "--brokers 127.0.0.1:9093 --http 127.0.0.1:9645"
		return all[:1]
	}
	all = slices.Insert(all, 2, c.oncallCommands()...)
	if c.program.Plan != nil {
		all = slices.Insert(all, 1, subcommand{"plan", "Say whether this release can be deployed and rolled back, without starting it", "--brokers 127.0.0.1:9092 --sample 1", c.serveFlags, c.plan})
	}
	if c.program.Components != nil { // An App names its topics only when it serves.
		all = append(all, subcommand{"reset", "Delete the program's events and state, to start over on a developer's machine", "--yes", c.resetFlags, c.reset})
	}
	if c.program.hasPersonalData() {
		all = append(all, subcommand{"forget", "Erase a person's key, which makes their personal data unreadable for good", "--person 42", c.forgetFlags, c.forget})
	}
	return all
}

// run parses a command line and runs its subcommand.
func (c *commandLine) run(ctx context.Context, args []string) error {
	if c.program.Invalid != nil {
		return c.program.Invalid
	}
	words := 0
	for words < len(args) && !strings.HasPrefix(args[words], "-") {
		words++
	}
	all, index := c.subcommands(), 0
	switch name := strings.Join(args[:words], " "); name {
	case "":
	case "help":
		args = append(args[:words:words], "--help")
	default:
		if index = slices.IndexFunc(all, func(s subcommand) bool { return s.name == name }); index < 0 {
			return usagef("there is no command %q", name)
		}
	}
	chosen := all[index]
	flags := flag.NewFlagSet(chosen.name, flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	c.loginFlags(flags)
	if c.address = c.program.Address; index > 0 && !slices.Contains([]string{"plan", "forget", "confirm-restore", "reset"}, chosen.name) {
		c.instanceFlags(flags)
	}
	if chosen.flags != nil {
		chosen.flags(flags)
	}
	var check func() error
	if index == 0 || chosen.name == "plan" { // A pipeline gives both the same flags.
		if c.program.Flags != nil {
			check = c.program.Flags(flags)
		}
		c.yieldingFlags(flags)
	}
	switch err := c.parseFlags(flags, args[words:]); {
	case errors.Is(err, flag.ErrHelp):
		if index > 0 {
			all = all[index : index+1]
		}
		return c.help(all, flags)
	case err != nil:
		return usageError{err}
	}
	if err := c.checkFlags(flags); err != nil {
		return err
	}
	if check != nil && index == 0 {
		if err := check(); err != nil {
			return usageError{err}
		}
	}
	return chosen.run(ctx)
}

func (c *commandLine) checkFlags(flags *flag.FlagSet) (err error) {
	if flags.NArg() > 0 {
		return usagef("unexpected argument %q: a command comes before its flags", flags.Arg(0))
	}
	flags.Visit(func(f *flag.Flag) {
		// An empty value is usually an unset shell variable, and must not select a default.
		if _, isText := f.Value.(flag.Getter); isText && strings.Trim(f.Value.String(), ", ") == "" {
			err = usagef("%s is empty", spelling(f))
		}
	})
	_, port, _ := net.SplitHostPort(c.address)
	if _, invalid := strconv.ParseUint(port, 10, 16); invalid != nil && err == nil {
		return usagef("address %q is not host:port", c.address)
	}
	return err
}

func (c *commandLine) instanceFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.address, "service", c.program.Address, "`address` of the running instance")
	if c.program.Shared {
		flags.StringVar(&c.component, "component", "", "only the component with this `name`: "+strings.Join(c.componentNames(), ", "))
	}
}

func (c *commandLine) serveFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.address, "listen", c.program.Address, "`address` of the service's HTTP API")
	flags.StringVar(&c.brokers, "brokers", client.DefaultBroker, "Kafka `addresses` of the log, comma separated")
	c.logFlags(flags)
	if c.program.Data != "" {
		flags.StringVar(&c.data, "data", c.program.Data, "`directory` with this instance's database")
	}
	flags.StringVar(&c.allowedHosts, "allowed-hosts", "", "further host `names` that requests may have in Host and Origin, comma separated")
	flags.BoolVar(&c.skipStreamCheck, "skip-stream-check", false, "start although an upgrade seems to change the streams of inputs")
	flags.TextVar(&c.logLevel, "log-level", slog.LevelInfo, "`level` of the log: debug, info, warn or error")
}

// yieldingFlags declares the flags for serving whose names an App may use for flags of its own.
// Declaring a name twice would panic.
func (c *commandLine) yieldingFlags(flags *flag.FlagSet) {
	if flags.Lookup("b") == nil {
		flags.StringVar(&c.brokers, "b", c.brokers, "the same `addresses` as --brokers")
	}
	if c.logFormat = "text"; flags.Lookup("log-format") == nil {
		flags.StringVar(&c.logFormat, "log-format", c.logFormat, "`format` of the log: text or json")
	}
	if flags.Lookup("insecure") == nil {
		flags.Bool("insecure", false, "let other machines connect without TLS or authentication")
	}
	c.insecure = flags.Lookup("insecure").Value
	if flags.Name() == "plan" && flags.Lookup("sample") == nil {
		flags.UintVar(&c.sample, "sample", 0, "read only this `number` of partitions of each topic, or all with 0")
	}
}

// spelling returns a flag's name as the help and the errors write it.
func spelling(f *flag.Flag) string {
	if len(f.Name) == 1 {
		return "-" + f.Name
	}
	return "--" + f.Name
}

func (c *commandLine) brokerFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.brokers, "brokers", client.DefaultBroker, "Kafka `addresses` of the log, comma separated")
	flags.StringVar(&c.brokers, "b", c.brokers, "the same `addresses` as --brokers")
}

func (c *commandLine) logFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.http, "http", client.DefaultHTTP, "HTTP `addresses` of the log's nodes, comma separated")
	if c.program.hasPersonalData() {
		flags.StringVar(&c.keyTopic, "key-topic", personal.DefaultTopic, "`topic` with the keys of personal data")
	}
}

func (c *commandLine) loginFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.certs, "certs", "", "use TLS, with the certificates in this `directory` (see 'stela cert')")
	flags.StringVar(&c.user, "user", "", "log in as this `user`")
	flags.StringVar(&c.passwordFile, "password-file", "", "read the password from this `file` instead of $"+c.variable("PASSWORD"))
	flags.StringVar(&c.tokenFile, "token-file", "", "read an OpenID token from this `file` instead of $"+c.variable("TOKEN"))
	flags.StringVar(&c.mechanism, "sasl-mechanism", "", "`mechanism` for the password: "+client.ScramSHA256+" (default), "+client.ScramSHA512+" or "+client.Plain)
}

func (c *commandLine) rebuildFlags(flags *flag.FlagSet) {
	flags.BoolVar(&c.install, "switch", false, "activate the new state if it equals the live one")
}

func (c *commandLine) dropFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.choice.Key, "key", "", "drop the events with this `key`")
	flags.StringVar(&c.choice.Topic, "topic", "", "drop the events in this `topic`")
	flags.BoolVar(&c.choice.All, "all", false, "drop all parked events")
	flags.Func("partition", "drop the events in this partition `number`", func(text string) error {
		number, err := strconv.ParseUint(text, 10, 31)
		c.choice.Partition = new(int32(number))
		return errors.Unwrap(err)
	})
	flags.Func("offset", "drop the event at this `offset`, even if it only waits behind another", func(text string) error {
		number, err := strconv.ParseUint(text, 10, 63)
		c.choice.Offset = new(int64(number))
		return errors.Unwrap(err)
	})
}

// help describes subcommands, and the flags of the first one.
func (c *commandLine) help(subcommands []subcommand, flags *flag.FlagSet) error {
	w := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "Usage: %s [COMMAND] [FLAGS]\n\nCommands:\n", c.Name)
	for _, s := range subcommands {
		fmt.Fprintf(w, "  %s\t%s\n", s.name, s.summary)
	}
	if len(subcommands) > 1 && c.program.Components != nil {
		fmt.Fprintf(w, "\nRoutes (a POST takes JSON and needs the header Idempotency-Key):\n")
		for _, route := range c.program.Routes() {
			fmt.Fprintf(w, "  %s\n", route)
		}
	}
	fmt.Fprintf(w, "\nExamples:\n")
	for _, s := range subcommands {
		fmt.Fprintf(w, "  %s\n", strings.TrimSpace(c.Name+" "+s.name+" "+s.example))
	}
	fmt.Fprintf(w, "\nFlags of %s:\n", flags.Name())
	flags.VisitAll(func(f *flag.Flag) {
		value, usage := flag.UnquoteUsage(f)
		if f.DefValue != "" && f.DefValue != "false" {
			usage += " (default " + f.DefValue + ")"
		}
		fmt.Fprintf(w, "  %s %s\t%s\n", spelling(f), value, usage)
	})
	return w.Flush()
}

// variable returns the name of one of the service's environment variables, such as COURSES_TOKEN.
func (c *commandLine) variable(suffix string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToUpper(r)
		}
		return '_'
	}, c.program.Name) + "_" + suffix
}

// security reads what the login flags name. No flag takes a secret, because process listings show
// flags.
func (c *commandLine) security() (s client.Security, err error) {
	switch {
	case c.user != "" && c.tokenFile != "":
		return s, usagef("--user and --token-file cannot be used together")
	case c.user == "" && (c.passwordFile != "" || c.mechanism != ""):
		return s, usagef("--password-file and --sasl-mechanism need --user")
	}
	if c.certs != "" {
		if s.TLS, err = client.ReadCertificates(c.certs); err != nil {
			return s, fmt.Errorf("%w; create certificates with 'stela cert'", err)
		}
	}
	file, variable := c.tokenFile, c.variable("TOKEN")
	if c.user != "" {
		file, variable = c.passwordFile, c.variable("PASSWORD")
	}
	commandline.WarnAboutSecret(c.Err, c.jsonLog, file)
	read := func(context.Context) (string, error) {
		if file == "" {
			return c.Getenv(variable), nil
		}
		return commandline.ReadSecret(file)
	}
	secret, err := read(context.Background())
	switch {
	case err != nil:
		return s, usageError{err}
	case c.user != "" && secret == "":
		return s, usagef("--user needs a password: name its file with --password-file, or set %s", variable)
	case c.user != "":
		s.User, s.Password, s.Mechanism = c.user, secret, c.mechanism
	case secret != "":
		s.Token = read // The file is read for each connection, since tokens are replaced before they expire.
	}
	return s, nil
}

func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

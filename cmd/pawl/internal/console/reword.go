package console

import "strings"

const aclAdvice = "the manual's page on security links to an ACL"

// rewordings has what the library tells a Go programmer, and what the command says instead. An administrator has flags
// and a URL, and can neither call a function nor set an option. A test searches the library for phrases that are missing.
var rewordings = [][2]string{
	// The client.
	{"Options.Holder and Options.Note have", "the holder's name and --reason have"},
	{"delete it with DeleteJob or pawl job --delete", "delete it with pawl job --delete"},
	{"--succeeded or TickSelection.Succeeded", "--succeeded"},
	{"not a ticket of Lease.Detach", "not a ticket of pawl acquire"},

	// Cron expressions.
	{"call pawl.Once at start-up instead", "leave --schedule out, and let pawl run -q --min-hold DURATION " +
		"keep the other machines from repeating the command"},
	{"write a fixed time, and set the schedule's Jitter", "write the earliest time, and pass the longest delay as --start-within"},
	{"To keep the seconds, use a schedule of robfig/cron as the plan, from a parser with cron.Second",
		"To keep the seconds, begin the command with a sleep, or write a period such as @every 30s"},
	{"let it check the date, or implement pawl.Plan", "let it check the date"},
	{" (a system without zone files needs the import of time/tzdata)", ": write a name such as Europe/Berlin"},
	{"name the zone in the plan of every node", "name the zone in --schedule on every machine"},

	// Several backends.
	{"Options.Prefix has", "the prefix has"},
	{"choose another name or a Prefix", "choose another name or a --prefix"},
	{"fencing tokens (package fence)", "fencing tokens (PAWL_TOKEN)"},

	// Redis and Redlock.
	{"package redislock documents an ACL", aclAdvice},
	{"the package documentation of redislock has the ACL", aclAdvice},
	{"host[:port],host[:port], or use a cluster client", "host[:port],host[:port]"},
	{"waiters poll, which is slower. Set Options.NoMessages to accept that", "waiters poll, which is slower"},
	{"(Options.Replicas)", "(replicas in the URL)"},
	{"set Options.AllowRepeats", "add allow_repeats=true to the URL"},
	{"behind a proxy, Options.NoMerging or braces", "behind a proxy, or with braces"},
	{"that the package documentation of redislock lists", "that it needs: " + aclAdvice},
	{"use layout=plain (package plain)", "use layout=plain"},
	{"tokens without Options.Fenced", "this layout has no fencing tokens"},
	{"is longer than Options.MaxTTL", "is longer than max_ttl in the URL"},

	// SQL.
	{". With a dial function of your own, open the pool yourself and pass it to sqllock.New", ""},
	{"call CreateSchema once to create it, or name the right one", "create it, or name the right one in the URL"},
	{"its tables do not fit: CreateSchema says how", "its tables do not fit: pawl schema prints the right ones"},
	{"let sqllock.Open, CreateSchema or pawl run create them", "let pawl run create them"},
	{"everywhere, or another Options.Table", "everywhere, or another database"},
	{"set Options.Table to another name, or drop", "use another database, or drop"},
	{`in Options.Table as "schema.table"`, "as search_path in the URL"},
	{"set ClientClock to the zone", "set clock in the URL to the zone"},
	{"give the locks a pgx pool of at least", "allow pawl at least"},
	{"to the primary, without an OnNotification handler", "to the primary"},
	{"transactions, or give the locks a pool of their own", "transactions"},
	{"default_query_exec_mode=exec in the pool", "default_query_exec_mode=exec in the URL"},

	// The others.
	{"--max-request-bytes and Options.MaxRequestBytes", "--max-request-bytes"},
	{"its holders differ in Options.PeerToken, in which all clients of a name must agree",
		"another program holds it with another kind of fencing token, in which all clients of a name must agree"},
	{"or Options.ACL does not fit them", "or acl in the URL does not fit them"},
	{"ca, cert and key or Options.TLS", "ca, cert and key"},
	{"and Options.MaxSessionBytes is", "and a session's limit is"},
	{"use shorter names, or spread the locks over several drivers", "or use shorter names"},
	{"leaves no room for pawl's tokens: use Options.PeerToken", "leaves no room for pawl's tokens"},
	{"set Options.Namespace to the name of a namespace", "the URL must have the name of a namespace"},
	{"outside a pod, use New", "outside a pod, use a kubeconfig"},
	{"set sse in the URL, or Options.Encryption", "set sse in the URL"},
	{"set the client's region to", "set region in the URL to"},
}

// Reword returns a message of the library with its advice in the terms of the command.
func Reword(message string) string {
	for _, r := range rewordings {
		message = strings.ReplaceAll(message, r[0], r[1])
	}
	return message
}

// RewordError is Reword for the text of an error, which may be nil. The result wraps err.
func RewordError(err error) error {
	if err == nil || Reword(err.Error()) == err.Error() {
		return err
	}
	return rewordedError{err}
}

type rewordedError struct{ error }

func (e rewordedError) Error() string { return Reword(e.error.Error()) }
func (e rewordedError) Unwrap() error { return e.error }

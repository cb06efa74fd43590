package equivalents

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	root          = "../.."
	plainTests    = "test/redislock"
	redissonTests = "redislock/integration/redisson"
	curatorTests  = "zklock/integration/interop"
)

// row is a row of a table, without its markup, and the test of what it says.
type row struct {
	text string
	test func(*testing.T)
}

var migrationRows = []row{
	{"WithExpiry, the TTL of Obtain | Options.TTL. It does not limit the work",
		inFakeTime(ttlDoesNotLimitWork)},
	{"WithTries, RetryStrategy | Do, with Options.Wait or a deadline", inFakeTime(waitIsBounded)},
	{"TryLock, ErrNotObtained | TryDo, ErrHeld", inFakeTime(tryDoesNotWait)},
	{"Extend, Refresh | not needed", inFakeTime(ttlDoesNotLimitWork)},
	{"Valid, Until | the context of work ends when the lock is lost", inFakeTime(lossEndsWork)},
	{"a nested TryLock fails | it re-enters if it has the context of work, unless you set Options.NoReentry",
		inFakeTime(nestedTryReenters)},
	{"several pools | redlock.New",
		onServer(plainTests, "TestQuorum", "newRedsync")},
	{"getLock | Mutex", onServer(redissonTests, "TestRedisson", `{"lock", "lock"}`)},
	{"getFairLock | FairMutex", onServer(redissonTests, "TestRedisson", `{"fair", "fair"}`)},
	{"getReadWriteLock | RWMutex", onServer(redissonTests, "TestRedisson", `{"write", "read"}`)},
	{"getPermitExpirableSemaphore | Semaphore",
		onServer(redissonTests, "TestRedisson", `{"permits:1", "permits:1"}`)},
	{"getFencedLock | Mutex, with redislock.Options.Fenced",
		onServer(redissonTests, "TestRedisson", `{"fenced", "fenced"}`)},
	{"lockWatchdogTimeout | Options.TTL", onServer(redissonTests, "TestKilled")},
	{"tryLock(10, SECONDS) waits for 10 s | Lock or Do, with an Options.Wait of 10 s. TryLock never waits for a" +
		" holder",
		inFakeTime(waitIsBounded, tryDoesNotWait)},
	{"lock(30, SECONDS): free after 30 s, even if you still work | an Options.TTL of 30 s, with NoKeepalive. " +
		"Your context ends a second earlier. With MaxHold instead, work that hangs keeps the lock for up to a TTL " +
		"longer",
		inFakeTime(fixedLeaseExpires, maxHoldFreesLater)},
	{"tryLock(10, 30, SECONDS) | a Wait of 10 s and a TTL of 30 s, with NoKeepalive",
		inFakeTime(waitsForFixedLease)},
	{"isHeldByCurrentThread before unlock | not needed: Unlock of a lost lease returns ErrLost, and does not " +
		"affect the next holder",
		inFakeTime(lateUnlockIsHarmless)},
	{"waits for replicas by default | so does pawl. It goes on while the only replica hangs",
		onServer("redislock/goredis/integration/loss", "TestPairGoesOnWhileItsReplicaHangs", "the replica that hangs")},
	{"the same thread may lock again | code may lock again with the context that Do passes to it, or with " +
		"lease.Context(ctx). With the context that you gave to Lock, it waits for itself",
		inFakeTime(onlyContextOfLeaseReenters)},
}

var curatorRows = []row{
	{"Mutex(\"stock:1001\"), FairMutex | new InterProcessMutex(curator, \"/locks/stock:1001\"), LeaderSelector",
		onServer(curatorTests, "TestCuratorMutex", "TestCuratorMutexExcludesOurFairMutex", "TestCuratorLeaderSelector")},
	{"RWMutex | InterProcessReadWriteLock",
		onServer(curatorTests, "TestCuratorWriteLock", "TestCuratorReadersShare")},
	{"Semaphore(name, n) | InterProcessSemaphoreV2, which uses its own limit; for n = 1 also " +
		"InterProcessSemaphoreMutex",
		onServer(curatorTests, "TestCuratorSemaphore", "TestCuratorSemaphoreMutex")},
	{"Election | LeaderLatch; the published value is the participant's ID",
		onServer(curatorTests, "TestCuratorLatch")},
}

var plainRows = []row{
	{"redis-py, bsm/redislock, node-redlock, redlock-rb, redsync with one pool | none",
		onServer(plainTests, "TestPeers", `"redis-py"`, `"bsm redislock"`, `"node-redlock"`, `"redlock-rb"`, `"redsync"`)},
	{"redsync with several pools | see Redlock",
		onServer(plainTests, "TestQuorum", "newRedsync")},
	{"redis-semaphore's mutex | Prefix: \"mutex:\"", onServer(plainTests, "TestPeers", `prefix: "mutex:"`)},
	{"rueidislock with a majority of 1 | Prefix: \"rueidislock:0:\"",
		onServer(plainTests, "TestPeers", `prefix: "rueidislock:0:"`)},
	{"Spring's RedisLockRegistry | SpringRegistry: \"registryKey\"",
		onServer(redissonTests, "TestRedisson", `{"spring", "spring"}`)},
	{"ShedLock, which can delete pawl's hold unless it has safeUpdate | Prefix: \"job-lock:default:\"",
		onServer(plainTests, "TestPeers", `prefix: "job-lock:default:", careless: true`)},
}

func TestMigrationTables(t *testing.T) {
	checkRows(t, migrationRows, "redsync and bsm/redislock", "Redisson (Java)", "From redsync to Redisson's layout",
		"ShedLock (Java)", "flock")
}

func TestCuratorTable(t *testing.T)   { checkRows(t, curatorRows, "Layouts on ZooKeeper") }
func TestPlainKeysTable(t *testing.T) { checkRows(t, plainRows, "Plain keys") }

var (
	tableBody = regexp.MustCompile(`(?m)^\|[-:| ]+\n((?:\|.*\n)+)`)
	markup    = regexp.MustCompile("[`*[]|" + `\]\([^)]*\)`)
)

// checkRows runs the test of each row that the page has in the sections with these headings.
func checkRows(t *testing.T, rows []row, headings ...string) {
	const page = "operations/sharing-locks.md"
	text := read(t, filepath.Join(root, "docs", page))

	var untested []string
	for _, heading := range headings {
		_, rest, found := strings.Cut(text, "# "+heading+"\n")
		if !found {
			t.Fatalf("docs/%s has no heading %q", page, heading)
		}
		section, _, _ := strings.Cut(rest, "\n#")
		for _, table := range tableBody.FindAllStringSubmatch(section, -1) {
			for line := range strings.Lines(table[1]) {
				untested = append(untested, strings.Trim(markup.ReplaceAllString(line, ""), "| \n"))
			}
		}
	}

	for _, r := range rows {
		i := slices.Index(untested, r.text)
		if i < 0 {
			t.Errorf("docs/%s no longer has the row %q", page, r.text)
			continue
		}
		untested = slices.Delete(untested, i, i+1)

		name, _, _ := strings.Cut(r.text, " | ")
		t.Run(name, r.test)
	}

	for _, text := range untested {
		t.Errorf("docs/%s: the row %q is new or changed: list it here, with a test of what it says", page, text)
	}
}

// onServer is for a row that needs a server or the other library, and that the group of a directory runs. It checks
// that the directory still has these tests and cases.
func onServer(directory string, testsAndCases ...string) func(*testing.T) {
	return func(t *testing.T) {
		files, err := filepath.Glob(filepath.Join(root, directory, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}

		for _, text := range testsAndCases {
			if strings.HasPrefix(text, "Test") {
				text = "func " + text + "("
			}
			if !slices.ContainsFunc(files, func(file string) bool { return strings.Contains(read(t, file), text) }) {
				t.Errorf("the tests in %s lack %s", directory, text)
			}
		}
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(content), "\r\n", "\n")
}

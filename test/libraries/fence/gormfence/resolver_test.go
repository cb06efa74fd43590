package gormfence

import (
	"cmp"
	"testing"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"
	"gorm.io/plugin/dbresolver"
)

// other opens the second database, and returns it also as a resolver's sources or replicas.
func (s shop) other(t *testing.T) (shop, []gorm.Dialector) {
	other := s.open(t, s.otherDSN, gorm.Config{})
	return other, []gorm.Dialector{s.dialector(other.pool)}
}

func withClauses(clauses ...clause.Expression) route {
	return func(tx *gorm.DB, f func(*gorm.DB) error) error {
		return f(tx.Clauses(clauses...).Session(&gorm.Session{}))
	}
}

// The other database is the replica, the source of the table orders, and the source that is named archive.
func testResolver(t *testing.T, s shop) {
	other, dialectors := s.other(t)
	must(t, s.db.Use(dbresolver.Register(dbresolver.Config{Replicas: dialectors, TraceResolverMode: true}).
		Register(dbresolver.Config{Sources: dialectors}, &Order{}, "archive")))

	s.checkRoutes(t, map[string]route{
		"handle": routes["handle"], "PrepareStmt": routes["PrepareStmt"], "hook": routes["session of a hook"],
		"Read": withClauses(dbresolver.Read), "Write": withClauses(dbresolver.Write), "Use": withClauses(dbresolver.Use("archive")),
	})
	other.wantChanges(t, "in the other database", 0)

	must(t, addTo(s.db, 3))
	if n, err := reads["Raw"](s.db); n != 0 || err != nil {
		t.Errorf("outside the function, a read got %d, %v, want the replica's 0", n, err)
	}
}

// The claim is in the database of the work, whichever source the resolver picks.
func testSources(t *testing.T, s shop) {
	other, dialectors := s.other(t)
	both := dbresolver.Config{Sources: append(dialectors, s.dialector(s.pool)), Policy: dbresolver.StrictRoundRobinPolicy()}
	must(t, s.db.Use(dbresolver.Register(both).Register(dbresolver.Config{Sources: dialectors}, "archive")))
	twice := func(tx *gorm.DB) error { return cmp.Or(add(tx), add(tx)) }

	archive := s
	archive.db = s.db.Clauses(dbresolver.Use("archive"), dbresolver.Write)
	must(t, archive.do(t, twice))
	other.wantChanges(t, "in the chosen source", 2)
	s.wantChanges(t, "in the default database", 0)
	if n := other.number(t, "SELECT COUNT(*) FROM pawl_fence"); n != 1 {
		t.Errorf("VIOLATION: the chosen source has %d claims, want 1", n)
	}

	for range 2 {
		must(t, s.do(t, twice))
	}
	s.wantChanges(t, "without a choice, in the default database", 4)
	other.wantChanges(t, "without a choice, in the other source", 2)
}

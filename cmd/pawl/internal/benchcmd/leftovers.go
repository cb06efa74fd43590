package benchcmd

import (
	"net/url"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// This file announces what a run leaves in a backend, before the run starts.

const (
	// eachName follows what stays for each name of a run.
	eachName = ` The lock names begin with "bench:", and each round of the case held locks 10,000.`

	shedLockRows = "a row for each name stays in ShedLock's table, and nothing deletes it." + eachName
	tokenRows    = "a row for each name stays in the table of tokens, and nothing deletes it." + eachName

	records = "a record for each name stays until a program that locks here cleans it up, or for good if it cannot " +
		"delete records, which 'pawl doctor' checks." + eachName

	redissonSemaphores = `each round of the case sem leaves a semaphore, which stays for good in Redisson's layout. ` +
		`Its keys begin with "bench:" or "{bench:".`
)

// announce tells the user of the lasting effects of p.
func (o *options) announce(p *bench.Plan) {
	if o.Quiet {
		return
	}
	for _, target := range p.Targets {
		for _, text := range leftovers(target.URL, p.Cases) {
			p.Note(target.Backend + ": " + text)
		}
	}
}

// leftovers describes what stays in the backend at raw after a run of the cases.
func leftovers(raw string, cases []bench.Case) []string {
	_, query, _ := strings.Cut(raw, "?")
	params, _ := url.ParseQuery(query)
	layout := params.Get("layout")

	var texts []string
	switch backend.Kind(raw) {
	case "postgres", "mysql", "sqlite":
		if layout == "shedlock" {
			texts = append(texts, shedLockRows)
		}
		if layout != "" && params.Get("tokens") != "" {
			texts = append(texts, tokenRows)
		}
	case "redis":
		usesSemaphore := slices.ContainsFunc(cases, func(c bench.Case) bool { return c.Permits > 0 })
		if layout == "redisson" && usesSemaphore {
			texts = append(texts, redissonSemaphores)
		}
	case "kubernetes", "s3":
		texts = append(texts, records)
	}
	return texts
}

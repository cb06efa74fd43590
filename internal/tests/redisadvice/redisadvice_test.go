package redisadvice

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	backendPage = "../../../docs/backends/redis.md"
	page        = "../../../docs/operations/redis.md"
)

func TestSettingsAreThoseOfThePage(t *testing.T) {
	text := Section(t, backendPage, "Configure the server") + Section(t, page, "Prepare for a failover")
	var advised []string
	for _, m := range regexp.MustCompile("`([a-z-]+ [a-z0-9]+)`").FindAllStringSubmatch(text, -1) {
		advised = append(advised, m[1])
	}
	if tested := slices.Concat(serverSettings, clusterSettings); !slices.Equal(advised, tested) {
		t.Errorf("the page advises %q, and the tests run %q", advised, tested)
	}

	text += Section(t, page, "Let a replica confirm each lock")
	words := []string{1: "one", 2: "two", 3: "three"}
	for _, want := range []string{
		fmt.Sprintf("**%s replicas**", words[Replicas]),
		fmt.Sprintf("%s primaries", words[Primaries]),
		fmt.Sprintf("to %d or less", FailureMillis),
		fmt.Sprintf("`Replicas: %d`", Confirmations),
		fmt.Sprintf("`replicas=%d`", Confirmations),
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page does not advise %s", want)
		}
	}
}

func TestSentinelOptionsAreThoseOfThePage(t *testing.T) {
	want := "`MaxRetries: -1` and `ReadTimeout: time.Second`"
	if !strings.Contains(Section(t, page, "Configure a Sentinel client"), want) || SentinelReadTimeout != time.Second {
		t.Errorf("the page must advise %s, and the tests run a ReadTimeout of %v", want, SentinelReadTimeout)
	}
}

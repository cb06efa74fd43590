package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
)

func FuzzOutput(f *testing.F) {
	f.Add("bob\x1b]0;title\x07\x1b[2J\r\n\u202e\u009b2J\x7f\xff")
	f.Add("\ufffd\xff\U0001F600\u2028\U000e0001")
	f.Fuzz(func(t *testing.T, text string) {
		var plain, encoded bytes.Buffer
		fmt.Fprint(Output{Raw: &plain}, text)
		if err := json.NewEncoder(JSONWriter{Output{Raw: &encoded}}).Encode(text); err != nil {
			t.Fatal(err)
		}
		for _, r := range plain.String() + encoded.String() {
			if r != '\n' && r != '\t' && !strconv.IsPrint(r) {
				t.Fatalf("%q reaches the terminal", r)
			}
		}
		var got, want string
		reference, _ := json.Marshal(text)
		json.Unmarshal(reference, &want)
		if err := json.Unmarshal(encoded.Bytes(), &got); err != nil || got != want && !strings.Contains(text, "://") {
			t.Errorf("%q is written as %s", text, encoded.String())
		}
	})
}

func TestRedact(t *testing.T) {
	for input, want := range map[string]string{
		"redis://:hunter2@h:1/0":                  "redis://:***@h:1/0",
		"postgres://app:hun/t@er 2@h/db":          "postgres://app:***@h/db",
		"postgres://postgres:postgres@h/postgres": "postgres://postgres:***@h/postgres",
		"app:hunter2@tcp(h:1)/db":                 "app:***@tcp(h:1)/db",
		"host=h password='hunter 2' dbname=x":     "host=h password=*** dbname=x",
		"redis://h?db=1&sentinel_password=x&a=b":  "redis://h?db=1&sentinel_password=***&a=b",
		"app:hunter2@db:5432/shop":                "app:***@db:5432/shop",
		"redis://:hunter2@h:6379":                 "redis://:***@h:6379",
		"PGPASSWORD=hunter2 psql":                 "PGPASSWORD=*** psql",
		"redis-cli -h h -a hunter2 ping":          "redis-cli -h h -a *** ping",
		"mysql -u app -phunter2 db":               "mysql -u app -p*** db",

		"mail:bob@example.com":          "mail:bob@example.com",
		"https://example.com:8443/@bob": "https://example.com:8443/@bob",
		"postgres://app@/db":            "postgres://app@/db",
		"ls -a dir":                     "ls -a dir",
	} {
		r := NewRedactor(input)
		if got := r.Redact(input); got != want {
			t.Errorf("%q is printed as %q, want %q", input, got, want)
		}
		if got := r.Redact(strconv.Quote(input)); got != strconv.Quote(want) {
			t.Errorf("%q is quoted as %s", input, got)
		}
	}
}

func FuzzFit(f *testing.F) {
	f.Add("订单:1001 e\u0301 \x1b[2J and more", uint8(9))
	f.Add("订单", uint8(0))
	f.Fuzz(func(t *testing.T, text string, n uint8) {
		if got := Fit(text, int(n)+1); Width(got) > int(n)+1 || got != Escape(got) {
			t.Errorf("Fit(%q, %d) = %q", text, int(n)+1, got)
		}
	})
}

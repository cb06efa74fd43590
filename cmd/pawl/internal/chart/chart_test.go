package chart

import (
	"bytes"
	"encoding/xml"
	"io"
	"os"
	"testing"
)

// The picture is well-formed, and names what it shows.
func TestBars(t *testing.T) {
	bars, err := Bars("orders", []string{"lock", "no-lock"}, true,
		Series{"within the stock", Green, []float64{100, 100}}, Series{"oversold", Red, []float64{0, 57}})
	if err != nil {
		t.Fatal(err)
	}
	if dir := os.Getenv("CHART_DIR"); dir != "" { // to look at it
		os.WriteFile(dir+"/bars.svg", bars, 0o644)
	}
	if !bytes.Contains(bars, []byte("oversold")) {
		t.Error(`no "oversold" in it`)
	}
	d := xml.NewDecoder(bytes.NewReader(bars))
	for {
		if _, err := d.Token(); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestScale(t *testing.T) {
	for high, want := range map[float64][2]float64{0: {1, 1}, 1: {1, 1}, 4: {1, 4}, 740: {200, 4}, 2191: {500, 5},
		100: {20, 5}, 99_999: {20_000, 5}} {
		if step, steps := scale(high); step != want[0] || float64(steps) != want[1] {
			t.Errorf("scale(%v) = %v, %v, want %v", high, step, steps, want)
		}
	}
}

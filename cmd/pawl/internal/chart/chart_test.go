package chart

import (
	"bytes"
	"encoding/xml"
	"io"
	"os"
	"testing"
)

// Both pictures are well-formed, and name what they show.
func TestPictures(t *testing.T) {
	bars, err := Bars("orders", []string{"lock", "no-lock"}, true,
		Series{"within the stock", Green, []float64{100, 100}}, Series{"oversold", Red, []float64{0, 57}})
	if err != nil {
		t.Fatal(err)
	}
	curves, err := Curves("One key", "goroutines", []int{1, 10, 100},
		Series{"cycles/s", Blue, []float64{3000, 0, 400_000}}, Series{"p99 in µs", Amber, []float64{400, 500, 600}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, text string
		picture    []byte
	}{{"bars", "oversold", bars}, {"curves", "p99 in µs", curves}} {
		if dir := os.Getenv("CHART_DIR"); dir != "" { // to look at them
			os.WriteFile(dir+"/"+c.name+".svg", c.picture, 0o644)
		}
		if !bytes.Contains(c.picture, []byte(c.text)) {
			t.Errorf("%s: no %q in it", c.name, c.text)
		}
		d := xml.NewDecoder(bytes.NewReader(c.picture))
		for {
			if _, err := d.Token(); err == io.EOF {
				break
			} else if err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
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

package main

import (
	"bytes"
	"fmt"
	"math"
	"strings"
)

// The plot has a panel for each dimension. Both axes are logarithmic, and each figure is shown
// relative to its value at the smallest size. So a figure that grows in proportion is parallel to
// the dashed line.
const (
	panelWidth, panelHeight = 340, 300
	marginLeft, marginTop   = 54, 34
	marginBelow             = 150 // for the legend
)

var colors = []string{"#1f6feb", "#d1242f", "#1a7f37", "#9a6700", "#8250df", "#bf3989", "#57606a"}

// plot draws the curves of each dimension as an SVG image.
func plot(ds []dimension, curves [][]curve) []byte {
	var b bytes.Buffer
	width, height := len(ds)*(panelWidth+marginLeft)+20, panelHeight+marginTop+marginBelow
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">`+"\n", width, height)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="white"/>`+"\n", width, height)
	for i, d := range ds {
		drawPanel(&b, float64(i*(panelWidth+marginLeft)+marginLeft), d, curves[i])
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func drawPanel(b *bytes.Buffer, left float64, d dimension, curves []curve) {
	least, most := float64(d.sizes[0]), float64(d.sizes[len(d.sizes)-1])
	span := most / least // the dashed line ends there
	low, high := 1.0, span
	for _, c := range curves {
		for _, v := range c.values {
			if r := v / c.values[0]; r > 0 && !math.IsInf(r, 0) {
				low, high = min(low, r), max(high, r)
			}
		}
	}
	x := func(size float64) float64 { return left + panelWidth*math.Log(size/least)/math.Log(span) }
	y := func(r float64) float64 { return marginTop + panelHeight*(1-math.Log(r/low)/math.Log(high/low)) }
	text := func(x, y float64, anchor, s string) {
		fmt.Fprintf(b, `<text x="%.0f" y="%.0f" text-anchor="%s">%s</text>`+"\n", x, y, anchor, strings.ReplaceAll(s, "&", "&amp;"))
	}
	fmt.Fprintf(b, `<rect x="%.0f" y="%d" width="%d" height="%d" fill="none" stroke="#d0d7de"/>`+"\n", left, marginTop, panelWidth, panelHeight)
	text(left+panelWidth/2, marginTop-14, "middle", "with more "+d.name)
	if d.unit != "" {
		text(left+panelWidth/2, marginTop-2, "middle", "("+strings.TrimSpace(d.unit)+")")
	}
	for _, size := range d.sizes {
		text(x(float64(size)), marginTop+panelHeight+14, "middle", number(float64(size)))
	}
	for _, r := range []float64{.01, .1, 1, 10, 100} {
		if r >= low && r <= high {
			text(left-6, y(r)+4, "end", fmt.Sprintf("×%g", r))
			fmt.Fprintf(b, `<line x1="%.0f" x2="%.0f" y1="%.1f" y2="%.1f" stroke="#eaeef2"/>`+"\n", left, left+panelWidth, y(r), y(r))
		}
	}
	fmt.Fprintf(b, `<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" stroke="#8c959f" stroke-dasharray="5 4"/>`+"\n", x(least), y(1), x(most), y(span))
	for i, c := range curves {
		var points []string
		for j, v := range c.values {
			if r := v / c.values[0]; r > 0 && !math.IsInf(r, 0) {
				points = append(points, fmt.Sprintf("%.1f,%.1f", x(float64(c.sizes[j])), y(r)))
			}
		}
		dash := ""
		if strings.HasSuffix(c.label, theirs) {
			dash = ` stroke-dasharray="2 3"`
		}
		color := colors[i%len(colors)]
		fmt.Fprintf(b, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"%s/>`+"\n", strings.Join(points, " "), color, dash)
		at := float64(marginTop + panelHeight + 32 + 13*(i%9))
		side := left + float64(i/9*panelWidth/2)
		fmt.Fprintf(b, `<line x1="%.0f" x2="%.0f" y1="%.0f" y2="%.0f" stroke="%s" stroke-width="2"%s/>`+"\n", side, side+18, at-4, at-4, color, dash)
		text(side+24, at, "start", c.label)
	}
}

// Charts, as SVG that also says in words what it shows.

import { h, s, shortPeer } from "./dom.js";

const WIDTH = 640;
const HEIGHT = 220;
const LEFT = 80;
const BOTTOM = 36;
const SERIES_MAX = 8;
const DASHES = ["", "6 3", "2 3", "8 3 2 3"];
const looks = new Map();

/**
 * `series`: Map of name -> [[time_ms, value], …], each value until the next. `format` writes a value,
 * `name` a series; the last values hold until `now_ms`. `formatTime` labels the time axis. The other
 * axis reaches at least `top`.
 */
export function lineChart(title, series, format, { name = (text) => text, now_ms = 0, formatTime = clockTime, top = 0 } = {}) {
  const shown = [...series].filter(([, points]) => points.length).slice(-SERIES_MAX);
  if (!shown.length) return h("p", { class: "soft" }, "nothing yet");
  const all = shown.flatMap(([, points]) => points);
  const [start, end] = bounds([...all.map((point) => point[0]), Math.max(now_ms, all[0][0])]);
  const [low, high] = bounds([0, top, ...all.map((point) => point[1])]);
  const x = (value) => LEFT + ((value - start) / (end - start)) * (WIDTH - LEFT - 8);
  const y = (value) => HEIGHT - BOTTOM - ((value - low) / (high - low)) * (HEIGHT - BOTTOM - 10);
  const chart = s("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img",
    "aria-label": describe(title, shown, format, name) });
  for (const share of [0, 0.5, 1]) {
    const value = low + (high - low) * share;
    chart.append(
      s("line", { x1: LEFT, x2: WIDTH - 8, y1: y(value), y2: y(value), stroke: "var(--line)" }),
      s("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, format(value)));
  }
  for (const [place, anchor] of [[start, "start"], [end, "end"]]) {
    chart.append(s("text", { x: x(place), y: HEIGHT - 6, "text-anchor": anchor },
      formatTime(place)));
  }
  shown.forEach(([label, points]) => {
    const path = points.map((point, at) => {
      const place = `${x(point[0]).toFixed(1)} ${y(point[1]).toFixed(1)}`;
      return at ? `H${x(point[0]).toFixed(1)}V${y(point[1]).toFixed(1)}` : `M${place}`;
    });
    path.push(`H${x(end)}`);
    chart.append(s("path", { d: path.join(""), fill: "none", "stroke-width": 2, ...stroke(label) }));
  });
  return h("figure", {}, chart, legend(shown, name));
}

/** `bars`: [[time_ms, Map of name -> count], …]. Each bar is split by the shares of its counts. */
export function shareChart(title, bars, { name, formatTime }) {
  const labels = [...new Set(bars.flatMap(([, counts]) => [...counts.keys()]))];
  const tell = (counts) => [...counts].map(([label, count]) => `${name(label)} ${count}`).join(", ");
  const chart = s("svg", { class: "shares", viewBox: `0 0 ${bars.length} 1`, preserveAspectRatio: "none", role: "img",
    "aria-label": `${title}, at first: ${tell(bars[0][1])}; lately: ${tell(bars.at(-1)[1])}` });
  bars.forEach(([time_ms, counts], x) => {
    const total = [...counts.values()].reduce((a, b) => a + b);
    let y = 0;
    for (const label of labels.filter((each) => counts.has(each))) {
      const height = counts.get(label) / total;
      chart.append(s("rect", { x, y, width: 1, height, fill: stroke(label).stroke },
        s("title", {}, `from ${formatTime(time_ms)}: ${tell(counts)}`)));
      y += height;
    }
  });
  return h("figure", {}, chart,
    h("div", { class: "axis" }, [bars[0], bars.at(-1)].map(([time_ms]) => h("span", {}, formatTime(time_ms)))),
    h("ul", { class: "legend" }, labels.map((label) => h("li", {},
      s("svg", { viewBox: "0 0 20 10", "aria-hidden": "true" }, s("rect", { width: 20, height: 10, fill: stroke(label).stroke })),
      name(label)))));
}

function clockTime(ms) {
  return new Date(ms).toLocaleTimeString([], { hour12: false });
}

function bounds(values) {
  const low = values.reduce((a, b) => Math.min(a, b), Infinity);
  const high = values.reduce((a, b) => Math.max(a, b), -Infinity);
  return [low, high > low ? high : low + 1];
}

/** A peer or a capability has the same line in every chart. */
function stroke(label) {
  if (!looks.has(label)) looks.set(label, looks.size);
  const index = looks.get(label);
  return { stroke: `var(--series-${(index % SERIES_MAX) + 1})`,
    "stroke-dasharray": DASHES[(index + Math.floor(index / SERIES_MAX)) % DASHES.length] };
}

function legend(shown, name) {
  return h("ul", { class: "legend" }, shown.map(([label]) => h("li", {},
    s("svg", { viewBox: "0 0 20 10", "aria-hidden": "true" },
      s("line", { x1: 0, x2: 20, y1: 5, y2: 5, "stroke-width": 3, ...stroke(label) })),
    name(label))));
}

/** What the colours of a picture mean: [[class, words]]. */
export function key(kinds) {
  return h("ul", { class: "legend" }, kinds.map(([kind, text]) => h("li", {}, h("i", { class: `swatch ${kind}` }), text)));
}

function describe(title, shown, format, name) {
  const parts = shown.map(([label, points]) => `${name(label)} ${format(points.at(-1)[1])}`);
  return `${title}, now: ${parts.join(", ")}`;
}

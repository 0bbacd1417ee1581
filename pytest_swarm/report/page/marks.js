"use strict";

// The marks of all plots, and the legends that explain them. No two marks of a plot differ only in their colour.

const FONT = "11px system-ui, sans-serif";
const LINE_PIXELS = 13;
const END_PIXELS = 9;
const [GREY, AMBER, RED, GREEN, BLUE] = ["#8a8f98", "#c08a2d", "#e5383b", "#2f9e6e", "#5b8def"];

// `hatch` has the directions of the stripes over a box, and `dash` the pattern of a line.
const MARKS = {
  operation: { name: "change", colour: GREY, alpha: 0.55 },
  part: { name: "replacement of one slot", colour: AMBER, alpha: 0.2, isOutlined: true },
  fault: { name: "fault", colour: RED, alpha: 0.25, hatch: "/" },
  edge: { name: "start and end, in each plot", colour: GREY, dash: [1, 3] },
  earlier: { name: "task from before the change", colour: GREY, alpha: 0.35 },
  new: { name: "new task", colour: GREEN, alpha: 0.35, isOutlined: true },
  dead: { name: "node is down", colour: RED, alpha: 0.25, hatch: "/" },
  leader: { name: "leader", colour: BLUE, alpha: 0.35 },
  leaderless: { name: "no leader", colour: RED, alpha: 0.35, hatch: "x", isOutlined: true },
  correct: { name: "correct, with the number of addresses", colour: BLUE, alpha: 0.3 },
  stale: { name: "stale", colour: AMBER, alpha: 0.35, hatch: "/", isOutlined: true },
  incomplete: { name: "incomplete", colour: "#9b5de5", alpha: 0.3, hatch: "\\", isOutlined: true },
  missing: { name: "missing", colour: RED, alpha: 0.05, isOutlined: true },
  wrong: { name: "wrong", colour: RED, alpha: 0.5, hatch: "x", isOutlined: true },
  serving: { name: "serving", colour: BLUE, alpha: 0.35 },
  minimum: { colour: GREEN, dash: [], width: 2 },
  limit: { colour: RED, dash: [7, 4], width: 2 },
  baseline: { dash: [2, 2], width: 2 },
  violation: { colour: RED, symbol: "✕" },
};

// The corners of each symbol that marks the end of a request. The others are circles.
const CORNERS = {
  "■": [[-0.85, -0.85], [0.85, -0.85], [0.85, 0.85], [-0.85, 0.85]],
  "◆": [[0, -1.2], [1.2, 0], [0, 1.2], [-1.2, 0]],
  "▲": [[0, -1.2], [1.2, 0.9], [-1.2, 0.9]],
  "▼": [[0, 1.2], [1.2, -0.9], [-1.2, -0.9]],
  "►": [[1.2, 0], [-0.9, 1.2], [-0.9, -1.2]],
  "◄": [[-1.2, 0], [0.9, 1.2], [0.9, -1.2]],
};

function pageColour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}

function paintBox(context, mark, [left, right], [top, bottom]) {
  const unit = uPlot.pxRatio;
  // The edges of a box may lie far outside an enlarged plot.
  const from = Math.max(left, -unit);
  const width = Math.max(Math.min(right, context.canvas.width + unit) - from - unit, 2 * unit);
  const height = bottom - top;
  context.save();
  context.beginPath();
  context.rect(from, top, width, height);
  context.clip();
  context.globalAlpha = mark.alpha;
  context.fillStyle = context.strokeStyle = mark.colour;
  context.fill();
  context.globalAlpha = 1;
  context.lineWidth = 2 * unit;
  if (mark.isOutlined) context.stroke();
  context.beginPath();
  for (let x = from - height; mark.hatch && x < from + width; x += 6 * unit) {
    if (mark.hatch !== "\\") addLine(context, [x, bottom], [x + height, top]);
    if (mark.hatch !== "/") addLine(context, [x, top], [x + height, bottom]);
  }
  context.strokeStyle = mark.hatchColour ?? mark.colour;
  context.lineWidth = unit;
  context.stroke();
  context.restore();
}

function addLine(context, from, to) {
  context.moveTo(...from);
  context.lineTo(...to);
}

function paintLine(context, mark, from, to) {
  context.save();
  context.strokeStyle = mark.colour ?? pageColour("--text");
  context.lineWidth = (mark.width ?? 1) * uPlot.pxRatio;
  context.setLineDash(mark.dash.map((length) => length * uPlot.pxRatio));
  context.beginPath();
  addLine(context, from, to);
  context.stroke();
  context.restore();
}

function paintLevel(plot, context, mark, value) {
  const [y] = toPixels(plot, "y", value);
  paintLine(context, mark, [plot.bbox.left, y], [plot.bbox.left + plot.bbox.width, y]);
}

function paintMoment(plot, context, mark, second) {
  const [x] = toPixels(plot, "x", second);
  paintLine(context, mark, [x, plot.bbox.top], [x, plot.bbox.top + plot.bbox.height]);
}

function paintSymbol(context, { symbol, colour }, x, y) {
  const radius = (END_PIXELS / 2) * uPlot.pxRatio;
  context.fillStyle = context.strokeStyle = colour;
  context.lineWidth = 2 * uPlot.pxRatio;
  context.beginPath();
  if (symbol === "✕") {
    addLine(context, [x - radius, y - radius], [x + radius, y + radius]);
    addLine(context, [x - radius, y + radius], [x + radius, y - radius]);
  } else if (symbol in CORNERS) {
    for (const [dx, dy] of CORNERS[symbol]) context.lineTo(x + dx * radius, y + dy * radius);
  } else {
    context.arc(x, y, radius, 0, 2 * Math.PI);
  }
  if (symbol === "✕" || symbol === "○") context.stroke();
  else context.fill();
}

// Stripes would make the text hard to read, so it gets a plain background there.
function paintText(context, mark, text, x, y) {
  const unit = uPlot.pxRatio;
  context.fillStyle = pageColour("--page");
  if (mark.hatch) context.fillRect(x - unit, y - 6 * unit, context.measureText(text).width + 2 * unit, 12 * unit);
  Object.assign(context, { textAlign: "left", textBaseline: "middle", fillStyle: pageColour("--text") });
  context.fillText(text, x, y);
}

// A box with the first of its labels that fits whole. Without room for any, the legend and the tooltip explain it.
function paintSpan(plot, context, mark, span, rows, labels) {
  const [left, right] = toPixels(plot, "x", span.started, span.finished);
  const [top, bottom] = toPixels(plot, "y", ...rows);
  paintBox(context, mark, [left, right], [top, bottom]);
  const from = Math.max(left, plot.bbox.left) + 3 * uPlot.pxRatio;
  const room = Math.min(right, plot.bbox.left + plot.bbox.width) - from - 2 * uPlot.pxRatio;
  const label = labels.find((each) => context.measureText(each).width <= room);
  if (label) paintText(context, mark, label, from, (top + bottom) / 2);
}

// Titles and names come from tests and services, so they are inserted as text, never as markup.
function legendOf(title, marks) {
  const legend = document.createElement("div");
  legend.className = "key";
  legend.append(Object.assign(document.createElement("b"), { textContent: title }));
  for (const mark of marks) {
    const item = document.createElement("span");
    if (mark.alpha || mark.dash || mark.symbol) item.append(swatchOf(mark));
    item.append(mark.name);
    legend.append(item);
  }
  return legend;
}

function swatchOf(mark) {
  const canvas = document.createElement("canvas");
  const [width, height] = [20 * uPlot.pxRatio, 12 * uPlot.pxRatio];
  Object.assign(canvas, { width, height });
  const context = canvas.getContext("2d");
  if (mark.symbol) paintSymbol(context, mark, width / 2, height / 2);
  else if (mark.dash) paintLine(context, mark, [0, height / 2], [width, height / 2]);
  else paintBox(context, mark, [0, width], [0, height]);
  return canvas;
}

function toPixels(plot, axis, ...values) {
  return values.map((value) => plot.valToPos(value, axis, true));
}

const measuring = Object.assign(document.createElement("canvas").getContext("2d"), { font: FONT });

function widthOf(text) {
  return measuring.measureText(text).width;
}

// Break a label into lines of at most this width, after a separator if there is one.
function wrapped(label, width) {
  const words = label.split(/(?<=[ ,_-])/).flatMap((word) => (widthOf(word) > width ? [...word] : [word]));
  const lines = [""];
  for (const word of words) {
    if (lines.at(-1) && widthOf((lines.at(-1) + word).trimEnd()) > width) lines.push("");
    lines[lines.length - 1] += word;
  }
  return lines.map((line) => line.trimEnd());
}

function isDuring(span, second) {
  return span.started <= second && second <= span.finished;
}

function seconds(value) {
  return `${value.toFixed(3)} s`;
}

function counted(count, noun, plural = `${noun}s`) {
  return `${count} ${count === 1 ? noun : plural}`;
}

function periodOf(span) {
  return ["", `from ${seconds(span.started)} to ${seconds(span.finished)}`];
}

"use strict";

// The plots of the load: its requests, their rates and their latency.
// Each function returns what `Figure.plot` needs to draw one.

const REACH_PIXELS = 3;
const LATENCY_KEYS = /^(p\d+|slowest)$/;
// A limit beyond this many times the highest latency would flatten the lines.
const LIMIT_FACTOR = 5;

function requestsPlot(figure) {
  const { lanes, rows, bars, colours, symbols, texts } = figure.data;
  const shown = () => Object.entries(bars).filter(([name]) => !figure.isHidden(name));
  const markOf = (name) => ({ name, colour: colours[name], symbol: symbols[name] });
  const ended = Object.keys(symbols).map(markOf);
  return {
    title: "Requests, by the task that received them",
    marks: [{ name: "one request", colour: colours.answered ?? BLUE, dash: [], width: 5 }, ...ended],
    lanes,
    height: Math.max(150, 18 * lanes.length, Math.min(9 * rows, 700)),
    hasAxis: true,
    paint: (plot, context) => {
      for (const [name, ofClass] of shown()) paintBars(plot, context, ofClass, colours[name], rows);
      // A short bar among many would be thinner than a pixel.
      for (const [name, ofClass] of shown()) if (symbols[name]) paintEnds(plot, context, ofClass, markOf(name), rows);
    },
    describe: (plot, second, row) => {
      const found = requestAt(plot, shown(), second, row);
      return found && detailsOf(found.bars, found.index, texts);
    },
  };
}

function ratesPlot(figure) {
  const { bins, colours, downtime } = figure.data;
  const shown = (bin) => Object.entries(bin.rates).filter(([name]) => !figure.isHidden(name));
  const totalOf = (bin) => shown(bin).reduce((sum, [, rate]) => sum + rate, 0);
  const markOf = (name) => ({
    name,
    colour: colours[name],
    alpha: 1,
    ...(name === "answered" ? {} : { hatch: "/", hatchColour: pageColour("--page") }),
  });
  const names = [...new Set(bins.flatMap((bin) => Object.keys(bin.rates)))].sort();
  const limits = figure.durationLimits("longest_gap", (value) => [downtime.started + value], "limit");
  const gap = { name: `longest downtime: ${seconds(downtime.seconds)}`, colour: GREY, alpha: 1 };
  return {
    title: "Completed requests per second",
    marks: [...names.map(markOf), ...figure.countLimits(/^(lost|ratio)$/), ...(limits.length ? [gap] : []), ...limits],
    height: 96,
    yScale: { range: () => [0, (Math.max(...bins.map(totalOf)) || 1) * 1.1] },
    moments: limits,
    paint: (plot, context) => {
      for (const bin of bins) {
        let above = totalOf(bin);
        // The losses at the bottom are painted last, so that one among thousands of requests stays visible.
        for (const [name, rate] of shown(bin).reverse()) {
          const [top, bottom] = toPixels(plot, "y", above, above - rate);
          const edges = [Math.min(top, bottom - 2 * uPlot.pxRatio), bottom];
          paintBox(context, markOf(name), toPixels(plot, "x", bin.started, bin.finished), edges);
          above -= rate;
        }
      }
      const span = toPixels(plot, "x", downtime.started, downtime.started + downtime.seconds);
      if (limits.length) paintBox(context, gap, span, [plot.bbox.top, plot.bbox.top + 5 * uPlot.pxRatio]);
    },
    describe: (plot, second) => {
      const bin = bins.find((each) => isDuring(each, second));
      return bin && [periodOf(bin), ...shown(bin).reverse().map(([name, rate]) => [name, `${rate.toFixed(1)}/s`])];
    },
  };
}

function latencyPlot(figure) {
  const { bins, colours } = figure.data;
  const [first, last] = figure.whole;
  // The thin line is drawn over the thick one, because p50 and p99 are often equal.
  const lines = [["p99", 4], ["p50", 1.5]].map(([name, width]) => ({ name, width, colour: colours[name], dash: [] }));
  const highest = Math.max(...bins.map((bin) => bin.p99 ?? 0)) || 1;
  const limits = figure.limits(LATENCY_KEYS);
  const levels = limits.filter((limit) => limit.value <= LIMIT_FACTOR * highest);
  const beyond = limits.filter((limit) => !levels.includes(limit)).map(({ name }) => ({ name: `${name}, far above` }));
  return {
    title: "Latency of successful requests, in seconds",
    marks: [...lines, ...levels, ...beyond],
    height: 110,
    yScale: { range: [0, Math.max(highest, ...levels.map((level) => level.value)) * 1.1] },
    levels,
    columns: [
      [first, ...bins.map((bin) => (bin.started + bin.finished) / 2), last],
      ...lines.map(({ name }) => [null, ...bins.map((bin) => bin[name]), null]),
    ],
    // A value between two gaps has no line.
    series: lines.map(({ colour: stroke, width }) => ({ stroke, width, points: { show: true, size: width + 1, fill: stroke } })),
    paint: () => {},
    describe: (plot, second) => {
      const bin = bins.find((each) => isDuring(each, second));
      return bin && bin.p50 !== null && [periodOf(bin), ["p50", seconds(bin.p50)], ["p99", seconds(bin.p99)]];
    },
  };
}

function paintBars(plot, context, bars, colour, rows) {
  context.fillStyle = colour;
  const { start, scale } = scaleOf(plot);
  // Among 100,000 requests most bars lie within the pixels of another one.
  const painted = Array.from({ length: rows }, () => [Infinity, -Infinity]);
  for (let index = 0; index < bars.row.length; index++) {
    const row = bars.row[index];
    const left = Math.floor(start + bars.left[index] * scale);
    const right = Math.max(Math.ceil(start + bars.right[index] * scale), left + 1);
    if (painted[row][0] <= left && right <= painted[row][1]) continue;
    painted[row] = [left, right];
    const [top, bottom] = toPixels(plot, "y", row - 0.4, row + 0.4);
    // A gap keeps consecutive requests from looking like one.
    const gap = right - left > 4 * uPlot.pxRatio ? 2 * uPlot.pxRatio : 0;
    context.fillRect(left + gap, top, right - left - gap, bottom - top);
  }
}

function paintEnds(plot, context, bars, mark, rows) {
  const { start, scale } = scaleOf(plot);
  const painted = new Array(rows).fill(-Infinity);
  for (let index = 0; index < bars.row.length; index++) {
    const x = start + bars.right[index] * scale;
    if (Math.abs(x - painted[bars.row[index]]) < 0.5) continue;
    painted[bars.row[index]] = x;
    paintSymbol(context, mark, x, plot.valToPos(bars.row[index], "y", true));
  }
}

function scaleOf(plot) {
  const [start, next] = toPixels(plot, "x", 0, 1);
  return { start, scale: next - start };
}

// The request nearest to this position. A symbol takes precedence over the bars behind it.
function requestAt(plot, shown, second, row) {
  const wide = plot.over.clientWidth / (plot.scales.x.max - plot.scales.x.min);
  const high = plot.over.clientHeight / (plot.scales.y.max - plot.scales.y.min);
  let found = null;
  let nearest = REACH_PIXELS;
  for (const [name, bars] of shown) {
    if (name === "held") continue;
    const rows = bars.row;
    for (let index = 0; index < rows.length; index++) {
      const besideRow = Math.abs(rows[index] - row);
      if (besideRow > 1) continue;
      const right = bars.right[index];
      const isOnEnd =
        name !== "answered" && Math.hypot((right - second) * wide, besideRow * high) <= END_PIXELS / 2 + 1;
      const beside = besideRow > 0.5 ? Infinity : Math.max(bars.left[index] - second, second - right, 0) * wide;
      const distance = isOnEnd ? -1 : beside;
      if (distance < nearest || (distance === nearest && distance <= 0)) {
        nearest = distance;
        found = { bars, index };
      }
    }
  }
  return found;
}

function detailsOf(bars, index, texts) {
  const text = (column) => texts[bars[column][index]];
  const moment = (value) => (value === null ? "never" : seconds(value));
  const [left, right, age] = [bars.left[index], bars.right[index], bars.age[index]];
  return [
    ["request", `${bars.id[index]}: ${text("outcome")}`],
    ["client", `from ${seconds(left)} to ${seconds(right)}, ${seconds(right - left)} in total`],
    ["", text("client") + (age === null ? "" : ` ${seconds(age)} old`)],
    ["response", text("response")],
    ["service", text("server")],
    ["", `received ${moment(bars.received[index])}, finished ${moment(bars.served[index])}`],
  ];
}

"use strict";

// Draws one run on a shared time axis: operations, tasks, requests, request rates and latency.
// uPlot provides the axes, the cursor and the zoom. It has no chart type for request bars, so they are painted here.

const FONT = "11px system-ui, sans-serif";
const END_PIXELS = 9;
const REACH_PIXELS = 3;
const NUMBER_PIXELS = 42;
const MIN_ZOOM_SECONDS = 0.002;

class Figure {
  constructor(root, data, isHidden) {
    this.root = root;
    this.data = data;
    this.isHidden = isHidden;
    // Keep the first and the last bar off the edges.
    const margin = Math.max(data.finished - data.started, 0.001) * 0.01;
    this.whole = [data.started - margin, data.finished + margin];
    this.plotArea = root.querySelector(".plots");
    this.labelWidth = Math.max(70, ...[...data.lanes, ...data.nodes].map((lane) => widthOf(lane.label) + 14));
    this.tooltip = root.querySelector(".tooltip");
    this.plots = {};
    if (data.bands.length > 0) this.plots.bands = this.bandsPlot();
    if (data.nodes.length > 0) this.plots.tasks = this.tasksPlot();
    this.plots.requests = this.requestsPlot();
    this.plots.rates = this.ratesPlot();
    this.plots.latency = this.latencyPlot();
    new ResizeObserver(() => this.fit()).observe(this.plotArea);
    root.addEventListener("wheel", (event) => this.onWheel(event), { passive: false });
    for (const button of root.querySelectorAll(".tools button")) {
      button.addEventListener("click", () => this.move(button.value));
    }
  }

  // Repaint with the current colour scheme and filter.
  refresh() {
    this.plots.rates.setData(this.rateColumns(), false);
    const { min, max } = this.plots.requests.scales.x;
    this.show(min, max);
  }

  fit() {
    const width = this.plotArea.clientWidth;
    for (const plot of Object.values(this.plots)) {
      if (width > 0 && plot.width !== width) plot.setSize({ width, height: plot.height });
    }
  }

  show(from, to) {
    const [first, last] = this.whole;
    const span = Math.min(Math.max(to - from, MIN_ZOOM_SECONDS), last - first);
    const min = Math.min(Math.max(from, first), last - span);
    for (const plot of Object.values(this.plots)) plot.setScale("x", { min, max: min + span });
  }

  move(how) {
    const { min, max } = this.plots.requests.scales.x;
    const half = (max - min) / 2;
    const spans = {
      earlier: [min - half, max - half],
      later: [min + half, max + half],
      closer: [min + half / 2, max - half / 2],
      wider: [min - half, max + half],
      whole: this.whole,
    };
    this.show(...spans[how]);
  }

  // The wheel zooms only with Ctrl or Cmd; otherwise it scrolls the page.
  onWheel(event) {
    const plot = Object.values(this.plots).find((each) => each.over.contains(event.target));
    if (plot === undefined || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    const { min, max } = plot.scales.x;
    const at = plot.posToVal(event.clientX - plot.over.getBoundingClientRect().left, "x");
    const factor = Math.exp(Math.max(-1, Math.min(event.deltaY / 200, 1)));
    this.show(at - (at - min) * factor, at + (max - at) * factor);
  }

  bandsPlot() {
    const { bands } = this.data;
    const rows = Math.max(...bands.map((band) => band.row)) + 1;
    return this.plot({
      height: 22 * rows + 6,
      xAxis: { show: false },
      yAxis: { splits: [], values: [] },
      yScale: { dir: -1, range: [-0.5, rows - 0.5] },
      paint: (plot, context) => {
        for (const band of bands) {
          const [left, right] = toPixels(plot, "x", band.started, band.finished);
          const [top, bottom] = toPixels(plot, "y", band.row - 0.4, band.row + 0.4);
          context.globalAlpha = 0.6;
          context.fillStyle = band.colour;
          // A one-pixel gap separates consecutive slots.
          context.fillRect(left, top, Math.max(right - left - uPlot.pxRatio, 1), bottom - top);
          context.globalAlpha = 1;
          if (band.is_part) continue;
          context.fillStyle = this.colour("--text");
          context.textAlign = "left";
          context.textBaseline = "middle";
          context.fillText(band.name, Math.max(left, plot.bbox.left) + 4 * uPlot.pxRatio, (top + bottom) / 2);
        }
      },
      describe: (plot, second, y) => {
        const band = bands.find((each) => each.row === Math.round(y) && each.started <= second && second <= each.finished);
        return band && [["", `${band.name}: from ${seconds(band.started)}, for ${seconds(band.finished - band.started)}`]];
      },
    });
  }

  tasksPlot() {
    const { nodes } = this.data;
    const rows = nodes.at(-1).first_row + nodes.at(-1).rows;
    return this.plot({
      height: 18 * rows + 8,
      xAxis: { show: false },
      yAxis: laneAxis(nodes),
      yScale: { dir: -1, range: [-0.5, rows - 0.5] },
      paint: (plot, context) => {
        for (const node of nodes) {
          const [top, bottom] = toPixels(plot, "y", node.first_row - 0.5, node.first_row + node.rows - 0.5);
          for (const span of node.dead) this.paintSpan(plot, context, span, [top, bottom], node.dead_colour, "down");
          for (const task of node.tasks) {
            const edges = toPixels(plot, "y", task.row - 0.42, task.row + 0.42);
            this.paintSpan(plot, context, [task.started, task.finished], edges, task.colour, task.label);
          }
        }
        this.paintBorders(plot, context, nodes);
      },
      describe: (plot, second, y) => {
        const isAt = (task) => task.row === Math.round(y) && task.started <= second && second <= task.finished;
        const node = nodes.find((each) => each.tasks.some(isAt));
        return node && taskDetailsOf(node, node.tasks.find(isAt));
      },
    });
  }

  // A labelled box. The label is cut off at its end, where the next one may begin.
  paintSpan(plot, context, span, [top, bottom], colour, label) {
    const [left, right] = toPixels(plot, "x", ...span);
    context.save();
    context.beginPath();
    context.rect(left, top, Math.max(right - left - uPlot.pxRatio, 1), bottom - top);
    context.clip();
    context.globalAlpha = 0.4;
    context.fillStyle = colour;
    context.fill();
    context.globalAlpha = 1;
    context.fillStyle = this.colour("--text");
    context.textAlign = "left";
    context.textBaseline = "middle";
    context.fillText(label, Math.max(left, plot.bbox.left) + 4 * uPlot.pxRatio, (top + bottom) / 2);
    context.restore();
  }

  paintBorders(plot, context, lanes) {
    context.fillStyle = this.colour("--line");
    for (const lane of lanes.slice(1)) {
      const border = plot.valToPos(lane.first_row - 0.5, "y", true);
      context.fillRect(plot.bbox.left, Math.round(border), plot.bbox.width, uPlot.pxRatio);
    }
  }

  requestsPlot() {
    const { lanes, rows } = this.data;
    return this.plot({
      height: Math.max(150, 18 * lanes.length, Math.min(9 * rows, 700)) + 28,
      xAxis: {},
      yAxis: laneAxis(lanes),
      yScale: { dir: -1, range: [-0.5, Math.max(rows, 1) - 0.5] },
      shade: true,
      paint: (plot, context) => {
        this.paintBorders(plot, context, lanes);
        for (const [name, bars] of this.shownBars()) paintBars(plot, context, bars, this.data.colours[name], rows);
        for (const [name, bars] of this.shownBars()) {
          // A short bar among many would be thinner than a pixel.
          if (name !== "answered" && name !== "held") paintEnds(plot, context, bars, this.data.colours[name], rows);
        }
      },
      describe: (plot, second, row) => {
        const found = this.requestAt(plot, second, row);
        return found && detailsOf(found.bars, found.index, this.data.texts);
      },
    });
  }

  ratesPlot() {
    return this.plot({
      height: 110,
      xAxis: { show: false },
      yAxis: { label: "requests/s" },
      columns: this.rateColumns(),
      shade: true,
      paint: (plot, context) => {
        this.data.bins.forEach((bin) => {
          let below = 0;
          for (const [name, rate] of this.shownRates(bin)) {
            const [left, right] = toPixels(plot, "x", bin.started, bin.finished);
            const [top, bottom] = toPixels(plot, "y", below + rate, below);
            context.fillStyle = this.data.colours[name];
            context.fillRect(left + (right - left) * 0.05, top, (right - left) * 0.9, bottom - top);
            below += rate;
          }
        });
      },
      describe: (plot, second) => {
        const bin = this.binAt(second);
        return bin && [spanOf(bin), ...this.shownRates(bin).reverse().map(([name, rate]) => [name, `${rate.toFixed(1)}/s`])];
      },
    });
  }

  latencyPlot() {
    // The thin line is drawn over the thick one, because p50 and p99 are often equal.
    const lines = [["p99", this.data.colours.p99, 4], ["p50", this.data.colours.p50, 1.5]];
    const ofBins = (name) => [null, ...this.data.bins.map((bin) => bin[name]), null];
    return this.plot({
      height: 166,
      xAxis: { label: `seconds since ${this.root.dataset.origin}`, labelSize: 18, labelFont: FONT },
      yAxis: { label: "latency, s" },
      columns: [this.rateColumns()[0], ...lines.map(([name]) => ofBins(name))],
      // A value between two gaps has no line.
      series: lines.map(([, stroke, width]) => ({ stroke, width, points: { show: true, size: width + 1, fill: stroke } })),
      shade: true,
      paint: (plot, context) => {
        context.textAlign = "right";
        let right = plot.bbox.left + plot.bbox.width - 6 * uPlot.pxRatio;
        for (const [name, colour] of lines) {
          context.fillStyle = colour;
          context.fillText(`● ${name}`, right, plot.bbox.top + plot.bbox.height - 8 * uPlot.pxRatio);
          right -= 45 * uPlot.pxRatio;
        }
      },
      describe: (plot, second) => {
        const bin = this.binAt(second);
        return bin && bin.p50 !== null && [spanOf(bin), ["p50", seconds(bin.p50)], ["p99", seconds(bin.p99)]];
      },
    });
  }

  plot({ height, xAxis, yAxis, yScale, columns, series, shade, paint, describe }) {
    const text = () => this.colour("--text");
    const line = () => this.colour("--line");
    const axis = { stroke: text, font: FONT, border: { show: true, stroke: line, width: 1 } };
    // Align the left edges of all plots.
    const label = yAxis.label ? { labelSize: this.labelWidth - NUMBER_PIXELS, labelFont: FONT } : {};
    const invisible = { paths: () => null, points: { show: false } };
    const plot = new uPlot(
      {
        width: this.plotArea.clientWidth,
        height,
        padding: [4, 8, xAxis.show === false ? 4 : 0, 0],
        legend: { show: false },
        cursor: { y: false, points: { show: false }, sync: { key: this.root.id, scales: ["x", null] } },
        scales: { x: { time: false }, y: yScale ?? { range: (_, __, max) => [0, (max || 1) * 1.05] } },
        axes: [
          { ...axis, size: 24, gap: 2, grid: { show: false }, ticks: { stroke: line, width: 1, size: 4 }, ...xAxis },
          {
            ...axis,
            size: this.labelWidth - (label.labelSize ?? 0),
            grid: { stroke: line, width: 1 },
            ticks: { show: false },
            ...label,
            ...yAxis,
          },
        ],
        series: [{}, ...(series ?? [invisible])],
        hooks: {
          drawClear: [(each) => shade && clipped(each, (context) => this.shadeBands(each, context))],
          draw: [(each) => clipped(each, (context) => paint(each, context))],
        },
      },
      columns ?? [this.whole, [null, null]],
      this.plotArea,
    );
    plot.over.addEventListener("mousemove", (event) => {
      const box = plot.over.getBoundingClientRect();
      const [x, y] = [event.clientX - box.left, event.clientY - box.top];
      this.showTooltip(event, describe(plot, plot.posToVal(x, "x"), plot.posToVal(y, "y")));
    });
    plot.over.addEventListener("mouseleave", (event) => this.showTooltip(event, null));
    return plot;
  }

  shadeBands(plot, context) {
    context.globalAlpha = 0.12;
    for (const band of this.data.bands) {
      const [left, right] = toPixels(plot, "x", band.started, band.finished);
      context.fillStyle = band.colour;
      context.fillRect(left, plot.bbox.top, right - left, plot.bbox.height);
    }
  }

  // Each row is a name and a text. Both come from tests and services, so they are inserted as text, never as markup.
  showTooltip(event, rows) {
    this.tooltip.hidden = !rows;
    if (!rows) return;
    this.tooltip.replaceChildren(
      ...rows.map(([name, text]) => {
        const row = document.createElement("div");
        const strong = document.createElement("b");
        strong.textContent = name && `${name}: `;
        row.append(strong, text);
        return row;
      }),
    );
    const frame = this.root.getBoundingClientRect();
    const [x, y] = [event.clientX - frame.left, event.clientY - frame.top];
    const { offsetWidth: width, offsetHeight: height } = this.tooltip;
    const isLeft = x + 14 + width > frame.width;
    this.tooltip.style.left = `${Math.max(0, isLeft ? x - 14 - width : x + 14)}px`;
    this.tooltip.style.top = `${event.clientY + 14 + height > innerHeight ? y - 14 - height : y + 14}px`;
  }

  shownBars() {
    return Object.entries(this.data.bars).filter(([name]) => !this.isHidden(name));
  }

  shownRates(bin) {
    return Object.entries(bin.rates).filter(([name]) => !this.isHidden(name));
  }

  rateColumns() {
    const [first, last] = this.whole;
    const { bins } = this.data;
    const totals = bins.map((bin) => this.shownRates(bin).reduce((sum, [, rate]) => sum + rate, 0));
    return [[first, ...bins.map((bin) => (bin.started + bin.finished) / 2), last], [null, ...totals, null]];
  }

  binAt(second) {
    return this.data.bins.find((bin) => bin.started <= second && second < bin.finished);
  }

  // The request nearest to this position. A dot takes precedence over the bars behind it.
  requestAt(plot, second, row) {
    const wide = plot.over.clientWidth / (plot.scales.x.max - plot.scales.x.min);
    const high = plot.over.clientHeight / (plot.scales.y.max - plot.scales.y.min);
    let found = null;
    let nearest = REACH_PIXELS;
    for (const [name, bars] of this.shownBars()) {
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

  colour(name) {
    return getComputedStyle(this.root).getPropertyValue(name).trim();
  }
}

function laneAxis(lanes) {
  return {
    splits: lanes.map((lane) => lane.first_row + (lane.rows - 1) / 2),
    values: lanes.map((lane) => lane.label),
    grid: { show: false },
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
    context.fillRect(left, top, right - left, bottom - top);
  }
}

function paintEnds(plot, context, bars, colour, rows) {
  context.fillStyle = colour;
  const { start, scale } = scaleOf(plot);
  const painted = new Array(rows).fill(-Infinity);
  for (let index = 0; index < bars.row.length; index++) {
    const x = start + bars.right[index] * scale;
    if (Math.abs(x - painted[bars.row[index]]) < 0.5) continue;
    painted[bars.row[index]] = x;
    context.beginPath();
    context.arc(x, plot.valToPos(bars.row[index], "y", true), (END_PIXELS / 2) * uPlot.pxRatio, 0, 2 * Math.PI);
    context.fill();
  }
}

function scaleOf(plot) {
  const [start, next] = toPixels(plot, "x", 0, 1);
  return { start, scale: next - start };
}

function toPixels(plot, axis, ...values) {
  return values.map((value) => plot.valToPos(value, axis, true));
}

// Clip the painting to the plot's frame.
function clipped(plot, paint) {
  const context = plot.ctx;
  const { left, top, width, height } = plot.bbox;
  context.save();
  context.beginPath();
  context.rect(left, top, width, height);
  context.clip();
  context.font = FONT.replace("11px", `${11 * uPlot.pxRatio}px`);
  paint(context);
  context.restore();
}

function widthOf(text) {
  const context = document.createElement("canvas").getContext("2d");
  context.font = FONT;
  return context.measureText(text).width;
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

function taskDetailsOf(node, task) {
  const start = task.is_new ? `running from ${seconds(task.started)}` : "running before the change";
  const end = task.ending ? `${task.ending} at ${seconds(task.finished)}` : "outlasted the load";
  return [["task", `${task.task} on ${node.node}`], ["", `${start}; ${end}`]];
}

function spanOf(bin) {
  return ["", `from ${seconds(bin.started)} to ${seconds(bin.finished)}`];
}

function seconds(value) {
  return `${value.toFixed(3)} s`;
}

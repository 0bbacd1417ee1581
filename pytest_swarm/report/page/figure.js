"use strict";

// Draws the plots of one run on a shared time axis, each below its legend.
// uPlot provides the axes, the cursor and the zoom. It has no chart type for bars in lanes, so the plots paint their own.

const NUMBER_PIXELS = 48;
const AXIS_PIXELS = 24;
const MIN_ZOOM_SECONDS = 0.002;

class Figure {
  // `limits` are the run's limits and baselines. Figures with the same `group` share their time axis, and have only the
  // plots that compare orchestrators.
  constructor(root, data, { isHidden = () => false, limits = [], group = null }) {
    Object.assign(this, { root, data, isHidden, lines: limits, group });
    const all = group?.runs ?? [data];
    const [started, finished] = [Math.min(...all.map((run) => run.started)), Math.max(...all.map((run) => run.finished))];
    // Keep the first and the last bar off the edges.
    const margin = Math.max(finished - started, 0.001) * 0.01;
    this.whole = [started - margin, finished + margin];
    this.plotArea = root.querySelector(".plots");
    this.tooltip = root.querySelector(".tooltip");
    this.plots = {};
    this.draw();
    new ResizeObserver(() => this.fit()).observe(this.plotArea);
    root.addEventListener("wheel", (event) => this.onWheel(event), { passive: false });
    for (const button of root.querySelectorAll(".tools button")) {
      button.addEventListener("click", () => this.move(button.value));
    }
  }

  // The labels and the rows depend on the width, and the legends on the colour scheme.
  draw() {
    const shown = Object.values(this.plots)[0]?.scales.x;
    for (const plot of Object.values(this.plots)) plot.destroy();
    this.plotArea.replaceChildren();
    this.width = this.plotArea.clientWidth;
    const labelled = [...this.data.dns.flatMap((watch) => watch.nodes), ...this.data.lanes, ...this.data.nodes];
    const widest = this.group ? 0 : Math.max(0, ...labelled.map((lane) => widthOf(lane.label) + 10));
    this.labelWidth = Math.max(NUMBER_PIXELS, Math.min(widest, this.width * 0.3));
    this.plotWidth = this.width - this.labelWidth - 8;
    const parts = Object.entries(this.parts());
    this.plots = Object.fromEntries(parts.map(([name, part], index) => [name, this.plot(part, index === parts.length - 1)]));
    if (shown?.min != null) this.show(shown.min, shown.max);
  }

  parts() {
    const { bands, leaders, dns, replicas, nodes, bins } = this.data;
    const parts = {};
    if (bands.length) parts.bands = bandsPlot(this);
    if (leaders.length) parts.leader = leaderPlot(this);
    dns.forEach((watch, index) => (parts[`dns${index}`] = dnsPlot(this, watch)));
    replicas.forEach((service, index) => (parts[`replicas${index}`] = replicasPlot(this, service, index === 0)));
    if (nodes.length && !this.group) parts.tasks = tasksPlot(this);
    if (bins.length && !this.group) parts.requests = requestsPlot(this);
    if (bins.length) parts.rates = ratesPlot(this);
    if (bins.length && !this.group) parts.latency = latencyPlot(this);
    return parts;
  }

  fit() {
    const width = this.plotArea.clientWidth;
    if (width > 0 && width !== this.width) this.draw();
  }

  // The limits and baselines of these budget keys, as marks with a `value`.
  limits(keys) {
    const lines = this.lines.filter((line) => keys.test(line.key));
    return lines.map((line) => ({ ...line, ...MARKS[line.kind], name: `${line.kind} of ${line.key}: ${line.text}` }));
  }

  // A count has no position in a plot, so the legend only states it.
  countLimits(keys) {
    return this.limits(keys).map(({ name }) => ({ name }));
  }

  // The limits of a duration, each with the `moments` at which that duration would have reached it.
  durationLimits(key, momentsOf, kind = "") {
    const limits = this.limits(new RegExp(`^${key}$`)).filter((limit) => !kind || limit.kind === kind);
    return limits.map((limit) => {
      const moments = momentsOf(limit.value).filter((moment) => this.whole[0] <= moment && moment <= this.whole[1]);
      return moments.length ? { ...limit, moments } : { name: `${limit.name}, beyond the run`, moments };
    });
  }

  show(from, to) {
    const [first, last] = this.whole;
    const span = Math.min(Math.max(to - from, MIN_ZOOM_SECONDS), last - first);
    const min = Math.min(Math.max(from, first), last - span);
    for (const plot of Object.values(this.plots)) plot.setScale("x", { min, max: min + span });
  }

  move(how) {
    const { min, max } = Object.values(this.plots)[0].scales.x;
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

  // A part has `lanes` with labels, `rows` without, or else its own `yScale`. `levels` and `moments` are lines across it.
  plot(part, isLast) {
    const { lanes = [], levels = [], moments = [], hasEdges = true } = part;
    const rows = part.rows ?? (lanes.length ? lanes.at(-1).first_row + lanes.at(-1).rows : 1);
    const labels = lanes.map((lane) => wrapped(lane.label, this.labelWidth - 8));
    const rowPixels = Math.max(0, ...lanes.map((lane, index) => (labels[index].length * LINE_PIXELS + 2) / lane.rows));
    const hasAxis = isLast || part.hasAxis;
    const caption = isLast ? { label: `seconds since ${this.root.dataset.origin}`, labelSize: 18, labelFont: FONT } : {};
    const below = (hasAxis ? AXIS_PIXELS : 4) + (caption.labelSize ?? 0);
    const line = () => pageColour("--line");
    const axis = { stroke: () => pageColour("--text"), font: FONT, border: { show: true, stroke: line, width: 1 } };
    const paint = (plot, context) => {
      if (hasEdges) this.paintEdges(plot, context);
      paintBorders(plot, context, lanes);
      part.paint(plot, context);
      for (const level of levels) paintLevel(plot, context, level, level.value);
      for (const limit of moments) limit.moments.forEach((moment) => paintMoment(plot, context, limit, moment));
    };
    this.plotArea.append(legendOf(part.title, part.marks));
    const plot = new uPlot(
      {
        width: this.width,
        height: Math.max(part.height ?? ROW_PIXELS * rows, rowPixels * rows) + 4 + below,
        padding: [4, 8, hasAxis ? 0 : 4, 0],
        legend: { show: false },
        cursor: { y: false, points: { show: false }, sync: { key: this.group?.key ?? this.root.id, scales: ["x", null] } },
        scales: { x: { time: false }, y: part.yScale ?? { dir: -1, range: [-0.5, rows - 0.5] } },
        axes: [
          {
            ...axis,
            ...caption,
            show: Boolean(hasAxis),
            size: AXIS_PIXELS,
            gap: 2,
            grid: { show: false },
            ticks: { stroke: line, width: 1, size: 4 },
          },
          {
            ...axis,
            size: this.labelWidth,
            space: 22,
            grid: { show: Boolean(part.yScale), stroke: line, width: 1 },
            ticks: { show: false },
            ...(part.yScale ? part.yAxis : { splits: [], values: [] }),
          },
        ],
        series: [{}, ...(part.series ?? [{ paths: () => null, points: { show: false } }])],
        hooks: { draw: [(each) => clipped(each, paint), (each) => paintLabels(each, lanes, labels)] },
      },
      part.columns ?? [this.whole, [null, null]],
      this.plotArea,
    );
    plot.over.addEventListener("mousemove", (event) => {
      const box = plot.over.getBoundingClientRect();
      const [x, y] = [event.clientX - box.left, event.clientY - box.top];
      this.showTooltip(event, part.describe(plot, plot.posToVal(x, "x"), plot.posToVal(y, "y")));
    });
    plot.over.addEventListener("mouseleave", (event) => this.showTooltip(event, null));
    return plot;
  }

  // Lines, because shaded bands would add up where they overlap.
  paintEdges(plot, context) {
    for (const band of this.data.bands.filter((each) => each.kind !== "part")) {
      for (const second of [band.started, band.finished]) paintMoment(plot, context, MARKS.edge, second);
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
}

function paintBorders(plot, context, lanes) {
  context.fillStyle = pageColour("--line");
  for (const lane of lanes.slice(1)) {
    const [border] = toPixels(plot, "y", lane.first_row - 0.5);
    context.fillRect(plot.bbox.left, Math.round(border), plot.bbox.width, uPlot.pxRatio);
  }
}

// Each label is a list of lines, centred beside its lane.
function paintLabels(plot, lanes, labels) {
  const context = plot.ctx;
  context.save();
  Object.assign(context, { font: scaledFont(), fillStyle: pageColour("--text"), textAlign: "right", textBaseline: "middle" });
  lanes.forEach((lane, index) => {
    const [middle] = toPixels(plot, "y", lane.first_row + (lane.rows - 1) / 2);
    labels[index].forEach((line, number) => {
      const offset = (number - (labels[index].length - 1) / 2) * LINE_PIXELS;
      context.fillText(line, plot.bbox.left - 5 * uPlot.pxRatio, middle + offset * uPlot.pxRatio);
    });
  });
  context.restore();
}

function scaledFont() {
  return FONT.replace("11px", `${11 * uPlot.pxRatio}px`);
}

// Clip the painting to the plot's frame.
function clipped(plot, paint) {
  const context = plot.ctx;
  const { left, top, width, height } = plot.bbox;
  context.save();
  context.beginPath();
  context.rect(left, top, width, height);
  context.clip();
  context.font = scaledFont();
  paint(plot, context);
  context.restore();
}

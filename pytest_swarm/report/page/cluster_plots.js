"use strict";

// The plots of the cluster: changes and faults, the leader, DNS, the serving replicas and the tasks.
// Each function returns what `Figure.plot` needs to draw one.

const ROW_PIXELS = 20;
// Polls date the start of a slot early and its end late, so consecutive slots seem to overlap by up to this time.
const POLL_SECONDS = 0.45;
const DNS_FAULTS = ["wrong", "missing", "incomplete", "stale"];

function bandsPlot(figure) {
  const { bands } = figure.data;
  const wholes = packedBands(figure, bands.filter((band) => band.kind !== "part"), 0);
  const parts = packedBands(figure, bands.filter((band) => band.kind === "part"), rowsOf(wholes));
  const placed = [...wholes, ...parts];
  const changes = bands.filter((band) => band.kind === "operation" && band.started < band.finished);
  const limits = figure.durationLimits("update", (value) => [momentAfter(changes, value)]);
  const kinds = ["operation", "part", "fault"].filter((kind) => bands.some((band) => band.kind === kind));
  return {
    title: "Changes and faults",
    marks: [...kinds.map((kind) => MARKS[kind]), MARKS.edge, ...limits],
    rows: rowsOf(placed),
    moments: limits,
    hasEdges: false,
    paint: (plot, context) => {
      for (const band of placed) {
        const rows = [band.row - 0.42, band.row + 0.42];
        const labels = band.kind === "part" ? [band.name, band.name.split(" ").at(-1)] : [];
        paintSpan(plot, context, MARKS[band.kind], band, rows, labels);
        const [left, right] = toPixels(plot, "x", band.started, band.finished);
        const end = plot.bbox.left + plot.bbox.width;
        if (band.kind === "part" || right < plot.bbox.left || left > end) continue;
        const x = Math.min(left + 3 * uPlot.pxRatio, end - context.measureText(band.name).width);
        const [y] = toPixels(plot, "y", band.row);
        paintText(context, MARKS[band.kind], band.name, Math.max(x, plot.bbox.left + 3 * uPlot.pxRatio), y);
      }
    },
    describe: (plot, second, y) => {
      const band = placed.find((each) => each.row === Math.round(y) && isDuring(each, second));
      return band && [["", `${band.name}: from ${seconds(band.started)}, for ${seconds(band.finished - band.started)}`]];
    },
  };
}

// Give each band the first row that has room for it. The label of a change or a fault may be longer than its box.
function packedBands(figure, bands, firstRow) {
  const [first, last] = figure.whole;
  const rows = []; // the last band of each row, and from when the next one may follow it
  return bands.toSorted((a, b) => a.started - b.started).map((band) => {
    const isPart = band.kind === "part";
    const label = isPart ? 0 : ((widthOf(band.name) + 10) / figure.plotWidth) * (last - first);
    const started = Math.min(band.started, last - label);
    const free = rows.findIndex((row) => row.freeFrom <= started);
    const row = free < 0 ? rows.length : free;
    if (free >= 0) rows[row].band.finished = Math.min(rows[row].band.finished, band.started);
    const slack = isPart ? Math.min(POLL_SECONDS, (band.finished - band.started) / 2) : 0;
    rows[row] = { band: { ...band, row: firstRow + row }, freeFrom: Math.max(band.finished - slack, started + label) };
    return rows[row].band;
  });
}

function rowsOf(bands) {
  return Math.max(-1, ...bands.map((band) => band.row)) + 1;
}

// When the changes had taken this long in total, or would have if the last one had gone on.
function momentAfter(changes, duration) {
  let [left, reached] = [duration, -Infinity];
  for (const change of changes.toSorted((a, b) => a.started - b.started)) {
    const started = Math.max(change.started, reached);
    reached = Math.max(change.finished, reached);
    if (left <= reached - started) return started + left;
    left -= reached - started;
  }
  return reached + left;
}

function leaderPlot(figure) {
  const { leaders } = figure.data;
  const gaps = leaders.filter((span) => !span.node);
  const durationOf = (span) => `${(span.finished - span.started).toFixed(2)} s`;
  const limits = figure.durationLimits("failover", (value) => gaps.map((gap) => gap.started + value));
  const leaderless = { ...MARKS.leaderless, name: `no leader for ${gaps.map(durationOf).join(", ")}` };
  return {
    title: "Leader",
    marks: [MARKS.leader, ...(gaps.length ? [leaderless] : []), ...limits],
    rows: 1,
    moments: limits,
    paint: (plot, context) => {
      for (const span of leaders) {
        const labels = span.node ? [span.node] : [`no leader, ${durationOf(span)}`, durationOf(span)];
        paintSpan(plot, context, span.node ? MARKS.leader : MARKS.leaderless, span, [-0.42, 0.42], labels);
      }
    },
    describe: (plot, second) => {
      const span = nearestSpan(plot, gaps, second) ?? leaders.find((each) => isDuring(each, second));
      return span && [["leader", span.node || `none for ${durationOf(span)}`], periodOf(span)];
    },
  };
}

function dnsPlot(figure, { name, nodes }) {
  const spans = nodes.flatMap((node) => node.spans);
  const faults = DNS_FAULTS.flatMap((fault) => {
    const found = spans.filter((span) => span.faults.includes(fault));
    const queries = found.reduce((sum, span) => sum + span.queries, 0);
    // A node that is down sends no queries.
    return found.length ? [{ ...MARKS[fault], name: fault === "missing" ? fault : `${queries} ${fault}` }] : [];
  });
  const faulty = (node) => node.spans.filter((span) => span.faults.length);
  const addressesOf = (span) => counted(span.addresses.length, "address", "addresses");
  return {
    title: `DNS responses for ${name}`,
    marks: [MARKS.correct, ...faults, ...figure.countLimits(/^dns_/)],
    lanes: nodes.map((node, row) => ({ label: node.label, first_row: row, rows: 1 })),
    paint: (plot, context) => {
      nodes.forEach((node, row) => {
        // A short fault is wider than its time, and must not be covered.
        for (const span of [...node.spans.filter((each) => !each.faults.length), ...faulty(node)]) {
          const [fault] = span.faults;
          const labels = fault ? [fault] : [addressesOf(span), String(span.addresses.length)];
          paintSpan(plot, context, MARKS[fault ?? "correct"], span, [row - 0.42, row + 0.42], labels);
        }
      });
    },
    describe: (plot, second, y) => {
      const node = nodes[Math.round(y)];
      const span = node && (nearestSpan(plot, faulty(node), second) ?? nearestSpan(plot, node.spans, second));
      if (!span) return null;
      const queries = `${counted(span.queries, "query", "queries")}, ${span.faults.join(" and ") || "correct"}`;
      return [[node.label, queries], ["addresses", span.addresses.join(", ") || "none"], periodOf(span)];
    },
  };
}

function nearestSpan(plot, spans, second) {
  const reach = (REACH_PIXELS * (plot.scales.x.max - plot.scales.x.min)) / plot.over.clientWidth;
  const isNear = (span) => span.started - reach <= second && second <= span.finished + reach;
  return spans.find((span) => isDuring(span, second)) ?? spans.find(isNear);
}

// The budget's `min_replicas` applies only to the measured service, which is the first.
function replicasPlot(figure, { service, fewest, minimum, steps, violations }, isMeasured) {
  const spans = steps.map((step, index) => ({ ...step, finished: steps[index + 1]?.started ?? figure.data.finished }));
  const ofPolicy = minimum === null ? [] : [{ ...MARKS.minimum, name: `policy's minimum: ${minimum}`, value: minimum }];
  const levels = [...ofPolicy, ...(isMeasured ? figure.limits(/^min_replicas$/) : [])];
  const most = Math.max(1, ...steps.map((step) => step.tasks), ...levels.map((level) => level.value));
  const rules = [...new Set(violations.map((violation) => violation.rule))].join(", ");
  const violated = violations.length ? [{ ...MARKS.violation, name: `policy broken: ${rules}` }] : [];
  return {
    title: `Replicas of ${service}`,
    marks: [{ ...MARKS.serving, name: `serving, at the fewest ${fewest}` }, ...levels, ...violated],
    height: 76,
    yScale: { range: [-most * 0.05, most * 1.3] },
    yAxis: { splits: most <= 4 ? [...Array(most + 1).keys()] : [0, Math.round(most / 2), most] },
    levels,
    paint: (plot, context) => {
      context.beginPath();
      const corner = (second, tasks) => context.lineTo(...toPixels(plot, "x", second), ...toPixels(plot, "y", tasks));
      corner(spans[0]?.started ?? 0, 0);
      for (const span of spans) [span.started, span.finished].forEach((second) => corner(second, span.tasks));
      corner(figure.data.finished, 0);
      context.fillStyle = MARKS.serving.colour;
      context.globalAlpha = MARKS.serving.alpha;
      context.fill();
      context.globalAlpha = 1;
      for (const { time } of violations) {
        paintMoment(plot, context, { colour: RED, dash: [] }, time);
        paintSymbol(context, MARKS.violation, ...toPixels(plot, "x", time), plot.bbox.top + 6 * uPlot.pxRatio);
      }
    },
    describe: (plot, second) => {
      const near = violations.filter(({ time }) => nearestSpan(plot, [{ started: time, finished: time }], second));
      const span = spans.findLast((each) => isDuring(each, second));
      const broken = near.map((each) => ["policy broken", `${each.message}, at ${seconds(each.time)}`]);
      return span && [...broken, ["serving", counted(span.tasks, "replica")], periodOf(span)];
    },
  };
}

function tasksPlot(figure) {
  const { nodes } = figure.data;
  const markOf = (task) => (task.is_new ? MARKS.new : MARKS.earlier);
  const marks = nodes.flatMap((node) => [...node.tasks.map(markOf), ...node.dead.map(() => MARKS.dead)]);
  return {
    title: "Tasks on each node",
    marks: [MARKS.earlier, MARKS.new, MARKS.dead].filter((mark) => marks.includes(mark)),
    lanes: nodes,
    paint: (plot, context) => {
      for (const node of nodes) {
        const rows = [node.first_row - 0.5, node.first_row + node.rows - 0.5];
        for (const [started, finished] of node.dead) {
          paintSpan(plot, context, MARKS.dead, { started, finished }, rows, ["down"]);
        }
        for (const task of node.tasks) {
          const labels = [task.label, task.label.replace(/\.[^.]*$/, "")];
          paintSpan(plot, context, markOf(task), task, [task.row - 0.42, task.row + 0.42], labels);
        }
      }
    },
    describe: (plot, second, y) => {
      const isAt = (task) => task.row === Math.round(y) && isDuring(task, second);
      const node = nodes.find((each) => each.tasks.some(isAt));
      return node && taskDetailsOf(node, node.tasks.find(isAt));
    },
  };
}

function taskDetailsOf(node, task) {
  const start = task.is_new ? `running from ${seconds(task.started)}` : "running before the change";
  const end = task.ending ? `${task.ending} at ${seconds(task.finished)}` : "outlasted the load";
  return [["task", `${task.task} on ${node.node}`], ["", `${start}; ${end}`]];
}

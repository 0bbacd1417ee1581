// Reports the changed lines that Node.js runs, from V8's counters, whenever a report is due and at the exit.
const fs = require("fs");
const path = require("path");
const { fileURLToPath } = require("url");

const names = new Set(fs.readdirSync(`${__dirname}/wanted`));
const id = `${process.pid}.${require("worker_threads").threadId}`;
const scripts = new Map();
const report = (...fields) => fs.appendFileSync(`${__dirname}/report`, `${fields.join("\t")}\n`);

// Returns the wanted files that a script is. A loader that has transpiled it has changed its length.
function wantedFiles({ url, functions }) {
  const file = url.startsWith("file:///") ? fileURLToPath(url) : url;
  const name = path.basename(file);
  if (!names.has(name) || !fs.existsSync(file)) return [];
  const source = fs.readFileSync(file, "utf8");
  return fs.readdirSync(`${__dirname}/wanted/${name}`).flatMap((number) => {
    const [, changed, wanted] = fs.readFileSync(`${__dirname}/wanted/${name}/${number}`, "utf8").match(/^(.*?)\n(.*)$/s);
    if (source !== wanted || functions[0].ranges[0].endOffset !== source.length) return [];
    return [{ number, changed: changed.split(" ").map(Number), lines: source.split("\n"), known: new Map() }];
  });
}

function reportFile({ number, changed, lines, known }, functions) {
  const offsets = [0];
  for (const line of lines) offsets.push(offsets[offsets.length - 1] + line.length + 1);
  const lineAt = (offset) => offsets.findIndex((start) => start > offset);
  // Each take resets the counters, and omits the functions that have not run since.
  for (const { functionName: name, ranges: [{ startOffset: from, endOffset: to }] } of functions) {
    const isScript = from === 0 && to === offsets[lines.length] - 1 && !name;
    known.set(`${from} ${to}`, { name, from, to, first: isScript ? 0 : lineAt(from), last: lineAt(to - 1) });
  }
  const outerFirst = [...known.values()].sort((a, b) => a.from - b.from || b.to - a.to);
  const ranges = functions.flatMap((each) => each.ranges);
  ranges.sort((a, b) => b.startOffset - a.startOffset || a.endOffset - b.endOffset || b.count - a.count);
  for (const line of changed) {
    const around = outerFirst.filter(({ first, last }) => first <= line && line <= last);
    const code = offsets[line - 1] + Math.max(0, lines[line - 1].search(/[^\s})\]]/));
    // A callback of one line belongs to the function around it, and so does the call that passes a longer one.
    const isPassed = ({ first, last, from }) => first === last || code < from;
    const owner = around.reduce((outer, inner) => (outer.first && isPassed(inner) ? outer : inner));
    const offset = Math.min(Math.max(code, owner.from), owner.to - 1);
    const range = ranges.find(({ startOffset: from, endOffset: to }) => owner.from <= from && from <= offset && offset < to);
    report("line", number, line, range && range.count ? 1 : 0, owner.first, owner.name.replace(/^<.*|\s/g, " ").trim());
  }
  report("loaded", number);
}

// The session responds synchronously. After any error, the process stays behind the rounds, which means "unknown".
function take(session, round) {
  let result;
  session.post("Profiler.takePreciseCoverage", (_, response) => ({ result } = response));
  for (const script of result) {
    if (!scripts.has(script.scriptId)) scripts.set(script.scriptId, wantedFiles(script));
    for (const file of scripts.get(script.scriptId)) reportFile(file, script.functions);
  }
  report("process", "node", id, round);
}

let hasFailed = false;
function guarded(action) {
  try {
    if (!hasFailed) action();
  } catch {
    hasFailed = true;
  }
}

guarded(() => {
  report("process", "node", id, 0);
  const session = new (require("inspector").Session)();
  session.connect();
  session.post("Profiler.enable");
  session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  let reported = 0;
  const poll = () => {
    const round = fs.statSync(`${__dirname}/round`).size;
    if (round > reported) take(session, (reported = round));
  };
  setInterval(guarded, 100, poll).unref();
  process.on("exit", () => guarded(() => take(session, "inf")));
});

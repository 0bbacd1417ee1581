// A reporter for the team's Playwright Test, which selects tests and records their results: see runner_hooks.py.
const crypto = require("crypto");
const fs = require("fs");
const path = require("path");

const only = JSON.parse(fs.readFileSync(path.join(__dirname, "only.json"), "utf8"));
const ended = new Map(); // the time for each result
const latest = new Map(); // the result for each worker
const keyOf = (title) => title.trim().replace(/127\.0\.0\.1:\d+/g, "127.0.0.1");
const titleOf = (test) => keyOf(test._grepTitleWithTags ? test._grepTitleWithTags() : "");

// A serial test needs the tests before it.
function withPredecessors(test) {
  let tests = [test];
  for (let suite = test.parent; suite; suite = suite.parent) {
    if (suite._parallelMode === "serial") tests = suite.allTests();
  }
  return tests.slice(0, tests.indexOf(test) + 1);
}

class Results {
  constructor() {
    this.filtered = new Set();
    this.errors = [];
    this.tests = [];
  }

  version() {
    return "v2";
  }

  printsToStdio() {
    return false;
  }

  onConfigure(config) {
    config.maxFailures = 0; // an outdated test must not hide the later ones
    this.hasProjects = config.projects.length > 1;
    if (config.shard) return; // a selection would move tests to other shards
    const wanted = new Set(only);
    const needed = new Set(config.projects.flatMap((each) => [...(each.dependencies || []), each.teardown]));
    for (const project of config.projects) {
      const filter = /(?!)/;
      filter.test = (title) => {
        this.filtered.add(keyOf(title));
        return only !== null && !needed.has(project.name) && !wanted.has(keyOf(title));
      };
      project.grepInvert = [filter].concat(project.grepInvert || []);
    }
  }

  onBegin(...parameters) {
    this.tests = parameters.pop().allTests();
  }

  onError(error) {
    this.errors.push(error.message || "");
  }

  onEnd() {
    const lines = this.tests.map((test) => JSON.stringify(this.record(test)) + "\n");
    fs.writeFileSync(path.join(__dirname, crypto.randomBytes(16).toString("hex") + ".jsonl"), lines.join(""));
    // The selected tests belong to another runner of the command.
    if (only !== null && this.errors.length === 1 && this.errors[0].includes("No tests found")) {
      return { status: "passed" };
    }
  }

  record(test) {
    const [, project, file, ...titles] = test.titlePath();
    const title = titles.join(" › ");
    const errors = test.ok() ? [] : test.results.slice(-1).flatMap((each) => each.errors || []);
    return {
      name: `${file}::${title}` + (this.hasProjects && project ? ` [${project}]` : ""),
      aliases: [`${file}::${title}`, `${file}::[${project}] ${title}`],
      // This version of Playwright can select a test only if it has asked the filter about it.
      selectors: this.filtered.has(titleOf(test)) ? withPredecessors(test).map(titleOf) : [],
      outcome: test.outcome() === "skipped" ? "skipped" : test.ok() ? "passed" : "failed",
      times: test.results.flatMap((each) => [+each.startTime / 1000, (ended.get(each) || Date.now()) / 1000]),
      message: errors.map((each) => each.message || each.value).join("\n"),
      trace: errors.flatMap((each) => (each.stack || "").match(/^ +at .*/gm) || []).join("\n"),
    };
  }

  // A result's duration leaves out hooks and worker fixtures. The next test may begin before this event arrives.
  onTestEnd(test, result) {
    ended.set(result, Date.now());
    latest.set(result.workerIndex, result);
  }

  onTestBegin(test, result) {
    const previous = latest.get(result.workerIndex);
    if (previous) ended.set(previous, Math.min(ended.get(previous), +result.startTime));
  }
}

// Older versions call every method.
for (const name of ["onStdOut", "onStdErr", "onStepBegin", "onStepEnd", "onExit"]) Results.prototype[name] = () => {};

module.exports = Results;

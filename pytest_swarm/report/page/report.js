"use strict";

// Figures are drawn lazily, when a run is first opened: a session may have more runs than a browser can draw at once.
const figures = new Map();
const opened = new Set();

async function dataOf(run) {
  const bytes = Uint8Array.from(atob(run.querySelector("script.item").textContent), (each) => each.charCodeAt(0));
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
}

function limitsOf(run) {
  return JSON.parse(run.querySelector(".figure").dataset.limits);
}

async function drawRun(run) {
  const data = await dataOf(run);
  const isHidden = (name) => run.querySelector(`.filter input[value="${name}"]`)?.checked === false;
  figures.set(run, new Figure(run.querySelector(".figure"), data, { isHidden, limits: limitsOf(run) }));
}

// A scenario of the benchmark shows one run of each orchestrator, from the data of their cards.
async function drawScenario(scenario) {
  const roots = [...scenario.querySelectorAll(".compared")];
  const runs = roots.map((root) => document.getElementById(root.dataset.run));
  const group = { key: scenario.id, runs: await Promise.all(runs.map(dataOf)) };
  roots.forEach((root, index) => {
    figures.set(root, new Figure(root, group.runs[index], { group, limits: limitsOf(runs[index]) }));
  });
}

function drawWhenOpened(card, draw) {
  const drawOnce = async () => {
    if (!card.open || opened.has(card)) return;
    opened.add(card);
    await draw(card);
    card.dataset.drawn = "true";
  };
  card.addEventListener("toggle", drawOnce);
  drawOnce(); // its toggle event may have passed
}

for (const run of document.querySelectorAll(".run:has(.figure)")) {
  drawWhenOpened(run, drawRun);
  run.querySelector(".filter")?.addEventListener("change", () => figures.get(run)?.draw());
}
for (const scenario of document.querySelectorAll(".comparison")) drawWhenOpened(scenario, drawScenario);
for (const link of document.querySelectorAll('a[href^="#"]')) {
  link.addEventListener("click", () => document.querySelector(link.hash).setAttribute("open", ""));
}
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
  for (const figure of figures.values()) figure.draw();
});

const firstCards = [".comparison.bad", ".comparison", ".run.bad", ".run:has(.figure)", ".run"];
firstCards.map((selector) => document.querySelector(selector)).find(Boolean)?.setAttribute("open", "");

"use strict";

// Figures are drawn lazily, when a run is first opened: a session may have more runs than a browser can draw at once.
const figures = new Map();

async function unpacked(text) {
  const bytes = Uint8Array.from(atob(text), (each) => each.charCodeAt(0));
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
}

async function draw(run) {
  if (figures.has(run)) return;
  figures.set(run, null);
  const data = await unpacked(run.querySelector("script.item").textContent);
  const isHidden = (name) => run.querySelector(`.filter input[value="${name}"]`)?.checked === false;
  figures.set(run, new Figure(run.querySelector(".figure"), data, isHidden));
  run.dataset.drawn = "true";
}

for (const run of document.querySelectorAll(".run:has(.figure)")) {
  run.addEventListener("toggle", () => run.open && draw(run));
  if (run.open) draw(run); // its toggle event may have passed
  run.querySelector(".filter").addEventListener("change", () => figures.get(run)?.refresh());
}
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
  for (const figure of figures.values()) figure?.refresh();
});

(document.querySelector(".run.bad") ?? document.querySelector(".run"))?.setAttribute("open", "");

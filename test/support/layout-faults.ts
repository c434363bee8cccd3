/** Finds text on the open page that people could not read well. */
import type { Page } from "playwright-core";

const FIND = String.raw`(() => {
  const faults = [];
  const boxes = [];
  const isCut = (e) => e.scrollWidth > e.clientWidth + 1 && getComputedStyle(e).overflowX !== "visible";
  for (const e of document.querySelectorAll("header *, nav a")) {
    if (isCut(e) || e.getBoundingClientRect().right > innerWidth) faults.push("cut: " + e.innerText);
  }
  // Only the map of templates by nodes may scroll sideways, because it has a column for each node.
  for (const e of document.querySelectorAll(".tbl:has(> .rows)")) {
    if (isCut(e)) faults.push("too wide by " + (e.scrollWidth - e.clientWidth) + " px: " + e.querySelector("caption").textContent.trim());
  }
  for (const e of document.querySelectorAll("main :is(.btn, button)")) {
    if (!e.checkVisibility({ visibilityProperty: true })) continue;
    const edge = Math.min(innerWidth, e.closest(".tbl, .card")?.getBoundingClientRect().right ?? Infinity);
    if (e.getBoundingClientRect().right > edge || e.scrollWidth > e.clientWidth + 1) faults.push("cut: " + e.innerText);
  }
  for (const cell of innerWidth > 600 ? document.querySelectorAll("td.act") : []) {
    const [first, ...others] = [...cell.querySelectorAll(".btn")].filter((e) => e.checkVisibility()).map((e) => e.getBoundingClientRect());
    if (others.some(({ top }) => top >= first.bottom)) faults.push("stacked: " + cell.innerText);
  }
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const range = document.createRange();
  while (walker.nextNode()) {
    const node = walker.currentNode;
    const parent = node.parentElement;
    if (!parent.checkVisibility({ visibilityProperty: true }) || parent.closest(".vh, .skip, thead, pre, .log, textarea, select, noscript")) continue;
    for (const { 0: size, index } of parent.closest("td, dd") ? node.data.matchAll(/\d [KMGT]iB/g) : []) {
      range.setStart(node, index);
      range.setEnd(node, index + size.length);
      if (new Set([...range.getClientRects()].map(({ top }) => Math.round(top))).size > 1) faults.push("broken: " + size);
    }
    for (const { 0: word, index } of node.data.matchAll(/\S+/g)) {
      range.setStart(node, index);
      range.setEnd(node, index + word.length);
      const parts = [...range.getClientRects()].filter(({ width }) => width > 0);
      const width = parts.reduce((sum, part) => sum + part.width, 0);
      const lines = new Set(parts.map(({ top }) => Math.round(top))).size;
      // A name that is longer than its line has to break.
      const isName = word.includes("-") && parent.closest("td, th, dd, h1, a, code, .lead, .confirm");
      if (lines > 1 && isName && width < Math.min(260, innerWidth - 220)) faults.push("broken: " + word);
      const edge = [parent, parent.parentElement, parent.closest(".fit > div") ?? parent].find(isCut)?.getBoundingClientRect().right ?? Infinity;
      for (const part of parts) boxes.push({ word, part, right: Math.min(part.right, edge) });
    }
  }
  boxes.sort((a, b) => a.part.top - b.part.top);
  for (const [at, a] of boxes.entries()) {
    for (let next = at + 1; boxes[next]?.part.top < a.part.bottom; next++) {
      const b = boxes[next];
      const across = Math.min(a.right, b.right) - Math.max(a.part.left, b.part.left);
      const down = Math.min(a.part.bottom, b.part.bottom) - Math.max(a.part.top, b.part.top);
      // A word that ends in an ellipsis has two boxes.
      if (across > 2 && down > 5 && a.word !== b.word) faults.push("overlap: " + a.word + " and " + b.word);
    }
  }
  // A label that is out of the flow would cover its cell's text, or the next cell's.
  for (const cell of document.querySelectorAll("td[data-th]")) {
    if (getComputedStyle(cell, "::before").position === "absolute") faults.push("overlap: " + cell.dataset.th);
  }
  return faults;
})()`;

/**
 * Lists a cut header, table or button, stacked buttons of a row, names and sizes that break, and
 * words on top of each other.
 */
export const layoutFaults = (page: Page): Promise<string[]> => page.evaluate(FIND);

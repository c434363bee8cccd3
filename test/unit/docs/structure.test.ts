/** Each kind of content has one place in the manual, and a reader can find each page. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { manual, read, readLinks, root } from "./pages.ts";

const INDEX = "docs/README.md";
const FIGURES = "docs/reference/figures.md";

test("the index links every page", () => {
  const linked = readLinks(INDEX).map(({ file }) => file);
  expect(manual.filter((path) => path !== INDEX && !linked.includes(path))).toEqual([]);
});

test("each of the README's figures is on the page that has its method", () => {
  const [, section = ""] = /^## Figures\n([^]*?)^## /m.exec(read("README.md")) ?? [];
  const figures = [...section.matchAll(/\| ([\d.,]+ \w+) +(?=\|)/g)].map(([, figure]) => figure);
  expect(figures).not.toEqual([]);
  expect(figures.filter((figure) => !read(FIGURES).includes(`| ${figure} `))).toEqual([]);
});

test("the pages that messages and comments name exist", () => {
  const sources = ["src", "scripts", "systemd", "monitoring", "deploy", "container"].flatMap(
    (folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
        .filter((path) => /\.(?:ts|mjs|toml|ya?ml|txt|service)$/.test(path))
        .map((path) => join(folder, path)),
  );
  const named = sources.flatMap((path) =>
    [...read(path).matchAll(/\bdocs\/[\w/-]+\.md/g)].map(([page]) => ({ path, page })),
  );
  expect(named).not.toEqual([]);
  expect(named.filter(({ page }) => !existsSync(join(root, page)))).toEqual([]);
});

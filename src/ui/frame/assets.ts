/** Loads the pages' scripts and styles once at the start. */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { gzipSync } from "node:zlib";

export interface Asset {
  /** Contains the content's hash, so browsers may cache it forever. */
  readonly url: string;
  readonly body: string;
  /** The compressed content, about a third of the size. */
  readonly gzip: Uint8Array<ArrayBuffer>;
  readonly type: string;
}

/** One sheet by area; later ones win, and what depends on screen or paper wins over all. */
const SHEETS = [
  "shell.css",
  "parts.css",
  "lines.css",
  "work.css",
  "forms.css",
  "sandboxes.css",
  "graphs.css",
  "screens.css",
];

const require = createRequire(import.meta.url);
const own = (name: string): string =>
  readFileSync(new URL(`../assets/${name}`, import.meta.url), "utf8");

/** Removes comments, and spaces that mean nothing. It would also change `, ` in a quoted text. */
const minifySheet = (sheet: string): string =>
  sheet
    .replaceAll(/\/\*[^]*?\*\/|^ +|(?<=[{};,])\n|(?<=[:,>]) | (?=[{>])/gm, "")
    .replaceAll(";}", "}");
const withoutCommentLines = (script: string): string => script.replaceAll(/^ *(\/\/.*\n)?/gm, "");

function asset(stem: string, extension: string, type: string, body: string): Asset {
  const hash = createHash("sha256").update(body).digest("hex").slice(0, 16);
  let gzip: Uint8Array<ArrayBuffer> | undefined;
  return {
    url: `/ui/assets/${stem}-${hash}.${extension}`,
    body,
    type,
    get gzip() {
      return (gzip ??= new Uint8Array(gzipSync(body, { level: 9 })));
    },
  };
}

const scriptAsset = (stem: string, parts: readonly string[]): Asset =>
  asset(stem, "js", "text/javascript; charset=utf-8", parts.join(";\n"));
const styleAsset = (stem: string, parts: readonly string[]): Asset =>
  asset(stem, "css", "text/css; charset=utf-8", parts.join(""));

export interface Assets {
  readonly script: Asset;
  readonly style: Asset;
  /** For pages about one sandbox. */
  readonly sandboxScript: Asset;
  /** For pages with graphs. */
  readonly graphScript: Asset;
  /** For pages with a terminal. */
  readonly terminalScript: Asset;
  readonly terminalStyle: Asset;
}

/**
 * Returns the scripts and styles of the pages.
 * @throws Error if the package lacks a file
 */
export function loadAssets(): Assets {
  const library = (path: string): string =>
    readFileSync(require.resolve(path), "utf8").replace(/\n\/\/# source.*$/m, "");
  return {
    script: scriptAsset("app", [
      library("htmx.org/dist/htmx.min.js"),
      ...["app.js", "live.js"].map(own).map(withoutCommentLines),
    ]),
    style: styleAsset("app", SHEETS.map(own).map(minifySheet)),
    sandboxScript: scriptAsset("sandbox", [own("sandbox.js")]),
    graphScript: scriptAsset("graphs", [library("chartist/dist/index.umd.js"), own("graphs.js")]),
    terminalScript: scriptAsset("terminal", [
      library("@xterm/xterm/lib/xterm.js"),
      library("@xterm/addon-fit/lib/addon-fit.js"),
    ]),
    terminalStyle: styleAsset("terminal", [library("@xterm/xterm/css/xterm.css")]),
  };
}

/**
 * Runs the `console` blocks of a page, after writing its blocks with `file=PATH` to those files.
 * Each command must succeed unless the page shows an error, and must print each line that the page
 * shows. With `UPDATE_MANUAL=1`, commands whose output is missing or `error: …` get their real
 * output.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { expect } from "vitest";
import { type Hosts, ROOT } from "./hosts.ts";

const BLOCK = /^```(?:console|sh|\w+ file=(\S+))\n([^]*?)^```/gm;
/** A prompt, a command with its continued lines, and the lines before the next prompt. */
const STEP = /^(?:host-(\d))?\$ ((?:.*\\\n)*.*)\n((?:(?!(?:host-\d)?\$ ).*\n)*)/gm;

/** Returns the lines that remain on a terminal, without notices that depend on the host's speed. */
const toLines = (output: string): string[] =>
  output
    .split(/\r*\n/)
    .map((line) => stripVTControlCharacters(line.split("\r").at(-1) ?? "").trimEnd())
    .filter((line) => !line.startsWith("waiting for"));

/** Hides what differs between runs: ids, numbers with their units, and the widths of columns. */
const generalize = (line: string): string =>
  line
    .replaceAll(
      /(?:[\w.+-]*\d[\w.+-]*|\b(?:\w+-)?[a-f]{6,}\b)(?: (?:[KMGT]i)?B\b| m?s\b| min\b)?/g,
      "#",
    )
    .replace(" on # of # nodes", "")
    .replaceAll(/\s+/g, " ")
    .trim();

/** Returns the shown lines that the output lacks. `…` stands for the rest of a line. */
function findMissing(shown: string, lines: string[]): string[] {
  const printed = lines.map(generalize);
  return shown.split("\n").filter((line) => {
    // A number that stands alone is a result.
    if (/^\d+$/.test(line)) return !lines.includes(line);
    const [start = "", rest] = line.split("…").map(generalize);
    return (
      start !== "" &&
      !printed.some((one) => (rest === undefined ? one === start : one.startsWith(start)))
    );
  });
}

/** @param runScript gets the `sh` blocks, which are otherwise left out */
export async function runPage(
  hosts: Pick<Hosts, "run" | "write">,
  path: string,
  runScript?: (script: string) => Promise<void>,
): Promise<void> {
  const page = await readFile(join(ROOT, path), "utf8");
  let updated = page;
  for (const block of page.matchAll(BLOCK)) {
    const [whole, file, text = ""] = block;
    if (whole.startsWith("```sh\n")) {
      await runScript?.(text);
      continue;
    }
    if (file !== undefined) await hosts.write(file, text);
    for (const step of file === undefined ? whole.matchAll(STEP) : []) {
      const [, host = "1", command = "", shown = ""] = step;
      const { exitCode, output } = await hosts.run(command, Number(host));
      const lines = toLines(output);
      const printed = lines.join("\n").trimEnd();
      expect
        .soft(
          { hasFailed: exitCode !== 0, missing: findMissing(shown, lines) },
          `$ ${command}\n${printed}\n`,
        )
        .toEqual({ hasFailed: /^(error|wget):/m.test(shown), missing: [] });
      if (printed === "" || shown !== (exitCode === 0 ? "" : "error: …\n")) continue;
      const end = block.index + step.index + step[0].length + updated.length - page.length;
      updated = `${updated.slice(0, end - shown.length)}${printed}\n${updated.slice(end)}`;
    }
  }
  if (process.env["UPDATE_MANUAL"] === "1" && updated !== page)
    await writeFile(join(ROOT, path), updated);
}

/**
 * Checks that docs/migrate/parity.md lists every symbol of the Go package, and that each row is
 * true.
 */
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import ts from "typescript";
import { expect, test } from "vitest";
import { registerDaemon } from "../../../src/daemon/cli/host/daemon.ts";
import type { CliIo } from "../../../src/daemon/cli/kit/io.ts";
import { runCli } from "../../../src/daemon/cli/run.ts";
import { ROUTES } from "../../../src/daemon/http/v1/all.ts";
import { ERRORS } from "../../../src/domain/base/errors.ts";
import { fakeClock, steadyRandom } from "../../support/source-ports.ts";
import { longTest } from "../../support/long.ts";

const root = join(import.meta.dirname, "../../..");
const read = (path: string) => readFileSync(join(root, path), "utf8");

const sources = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
  .filter((path) => path.endsWith(".ts"))
  .map((path) => ({ path: `src/${path}`, text: read(`src/${path}`) }));

const symbols = read("test/fixtures/seed-symbols.txt")
  .split("\n")
  .filter((line) => line !== "" && !line.startsWith("#"))
  .map((line) => line.split(" "))
  .map(([kind, name, value]) => ({ kind: kind ?? "", name: name ?? "", value }));

/** Where each symbol's counterpart is declared, and the test that shows it. */
const places = JSON.parse(read("test/fixtures/parity.json")) as Record<
  string,
  { readonly source: readonly string[]; readonly test: string } | { readonly leftOut: true }
>;

/** The rows of the page. The first cell of each is the symbol. */
const rows = read("docs/migrate/parity.md")
  .split("\n")
  .filter((line) => line.startsWith("| `"))
  .map((line) => ({ name: quoted(line)[0] ?? "", line }));

const built = Object.entries(places).flatMap(([name, place]) =>
  "leftOut" in place ? [] : [{ name, ...place }],
);
const rowOf = (name: string) => built.find((row) => row.name === name);

function quoted(text: string): string[] {
  return [...text.matchAll(/`([^`]+)`/g)].map((match) => match[1] ?? "");
}

const parsed = new Map<string, ts.SourceFile>();
function parse(path: string): ts.SourceFile {
  const file =
    parsed.get(path) ?? ts.createSourceFile(path, read(path), ts.ScriptTarget.Latest, true);
  parsed.set(path, file);
  return file;
}

function* nodesOf(node: ts.Node): Generator<ts.Node> {
  yield node;
  for (const child of node.getChildren()) yield* nodesOf(child);
}

const DECLARATIONS: readonly ((node: ts.Node) => boolean)[] = [
  ...[ts.isFunctionDeclaration, ts.isVariableDeclaration, ts.isClassDeclaration],
  ...[ts.isInterfaceDeclaration, ts.isTypeAliasDeclaration, ts.isMethodDeclaration],
  ...[ts.isMethodSignature, ts.isPropertyAssignment, ts.isShorthandPropertyAssignment],
];

/** Returns the declaration of that name in that file. */
function declarationsOf(path: string, name: string): ts.Node[] {
  return [...nodesOf(parse(path))].filter(
    (node) =>
      DECLARATIONS.some((is) => is(node)) && (node as ts.NamedDeclaration).name?.getText() === name,
  );
}

/** Titles of tests and groups as written, those of `each` with their placeholders. */
function titlesOf(path: string): string[] {
  return [...nodesOf(parse(path))].flatMap((node) => {
    if (!ts.isCallExpression(node)) return [];
    const [title] = node.arguments;
    const caller = node.expression.getText();
    if (title === undefined || !/^(it|test|describe|longTest|longSuite)\b/.test(caller)) return [];
    return ts.isStringLiteralLike(title) ? [title.text] : [];
  });
}

async function commandLines(): Promise<Set<string>> {
  let program: Command | undefined;
  const io = { out: () => undefined, err: () => undefined, env: {}, columns: 0 };
  await runCli(["help"], io as unknown as CliIo, {
    version: "1",
    extraCommands(made) {
      program = made;
      const ports = { clock: fakeClock(), random: steadyRandom, version: "1" };
      registerDaemon(made, io as unknown as CliIo, ports);
    },
  });
  const lines = new Set<string>();
  const walk = (command: Command, above: string) => {
    for (const child of command.commands) {
      for (const name of [child.name(), ...child.aliases()]) {
        lines.add(above + name);
        walk(child, `${above}${name} `);
      }
    }
  };
  if (program !== undefined) walk(program, "");
  return lines;
}

test("the page has one row for every symbol of the Go package, and no other", () => {
  expect(symbols.length).toBeGreaterThan(140);
  const all = symbols.map(({ name }) => name).toSorted();
  expect(rows.map(({ name }) => name).toSorted()).toEqual(all);
  expect(Object.keys(places).toSorted()).toEqual(all);
});

test("a symbol without a counterpart is in the last table, with the reason", () => {
  const [, last = ""] = read("docs/migrate/parity.md").split("## Without a counterpart");
  const leftOut = Object.keys(places).filter((name) => rowOf(name) === undefined);
  const listed = rows.filter(({ line }) => last.includes(line));
  expect(listed.map(({ name }) => name).toSorted()).toEqual(leftOut.toSorted());
  for (const { line } of listed) expect(line).toMatch(/\| .+ .+ .+ \|$/);
});

longTest("each counterpart is declared where the list says", () => {
  const missing = built.flatMap(({ source }) =>
    source.filter((place) => {
      const [path = "", name = ""] = place.split("#");
      return !existsSync(join(root, path)) || declarationsOf(path, name).length === 0;
    }),
  );
  expect(missing).toEqual([]);
});

test("a constant has its value in the source and on the page", () => {
  for (const { name, value } of symbols) {
    const row = rowOf(name);
    if (row === undefined || value === undefined) continue;
    expect(rows.find((of) => of.name === name)?.line, name).toContain(`\`${value}\``);
    const declared = row.source
      .map((place) => place.split("#"))
      .flatMap(([path = "", declaration = ""]) => declarationsOf(path, declaration))
      .map((node) => node.getText())
      .join("\n");
    expect(declared, name).toMatch(new RegExp(`\\b${value}\\b`));
    // The value itself, or the name of a constant that has no value of its own.
    const [, own = `"${value}"`] = /^(\w+) = "\w+"$/.exec(declared) ?? [];
    const uses = sources.reduce((sum, { text }) => sum + text.split(own).length - 1, 0);
    expect([name, uses > 1]).toEqual([name, true]);
  }
});

test("an error is thrown somewhere, with the code and status of the page", () => {
  const others = sources.filter(({ path }) => path !== "src/domain/base/errors.ts");
  const text = others.map((file) => file.text).join("\n");
  for (const { kind, name } of symbols) {
    const row = rowOf(name);
    if (kind !== "error" || row === undefined) continue;
    const code = row.source[0]?.split("#")[1] ?? "";
    const { status } = ERRORS[code as keyof typeof ERRORS];
    const cells = rows.find((of) => of.name === name)?.line.split("|") ?? [];
    expect(cells.map((cell) => cell.trim()).slice(2, 4)).toEqual([`\`${code}\``, String(status)]);
    expect(text, name).toMatch(new RegExp(`AppError\\(\\s*"${code}"|: "${code}"`));
  }
});

test("each request and command of the page exists", async () => {
  const requests = new Set(ROUTES.map(({ spec }) => `${spec.method.toUpperCase()} ${spec.path}`));
  const commands = await commandLines();
  const [callable = "", others = ""] = read("docs/migrate/parity.md").split("## Errors");
  for (const { name, line } of rows) {
    const named = quoted(line).filter((text) => /^[A-Z]+ \//.test(text));
    for (const request of named) expect(requests, name).toContain(request);
    if (others.includes(line)) continue;
    const [, , , command = ""] = line.split("|").map((cell) => quoted(cell)[0]);
    expect([name, command, command === "" || commands.has(command)]).toEqual([name, command, true]);
  }
  expect(callable).toContain("`tpl create`");
});

longTest("each symbol is shown by a test, found by the words of its title", () => {
  const missing = built.filter(({ test: shownBy }) => {
    const [, path = "", words = ""] = /^(\S+\.test\.ts): (.+)$/.exec(shownBy) ?? [];
    if (path === "" || !existsSync(join(root, path))) return true;
    return !titlesOf(path).some((title) => title.includes(words));
  });
  expect(missing).toEqual([]);
});

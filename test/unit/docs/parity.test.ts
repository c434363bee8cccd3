/**
 * Checks that docs/migrate/parity.md lists every symbol of the Go package and every field that
 * the API lacks, and that each row is true.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { expect, test } from "vitest";
import { registerDaemon } from "../../../src/cli/host/daemon.ts";
import type { CliIo } from "../../../src/client/api/io.ts";
import { runCli } from "../../../src/cli/run.ts";
import { ROUTES } from "../../../src/daemon/http/v1/all.ts";
import { ERRORS } from "../../../src/domain/base/errors.ts";
import {
  artifactInfoSchema,
  compatMatrixSchema,
  compatRowSchema,
  jobInfoSchema,
  nodeCompatSchema,
  replicaSchema,
  runtimeRefSchema,
  snapshotInfoSchema,
  snapshotOperationSchema,
  storageStatusSchema,
  templateInfoSchema,
} from "../../../src/domain/index.ts";
import { fakeClock, steadyRandom } from "../../support/source-ports.ts";

const root = join(import.meta.dirname, "../../..");
const read = (path: string) => readFileSync(join(root, path), "utf8");

const readWords = (path: string) =>
  read(path)
    .split("\n")
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => line.split(" "));

const symbols = readWords("test/fixtures/seed-symbols.txt").map(([kind, name, value]) => ({
  kind: kind ?? "",
  name: name ?? "",
  value,
}));

const page = read("docs/migrate/parity.md");

const readSection = (title: string) =>
  page.split("\n## ").find((section) => section.startsWith(`${title}\n`)) ?? "";
const [fieldsSection, metricsSection] = [readSection("Fields"), readSection("Metrics")];

/** Returns the rows of the text's tables. The first cell of each is a Go name. */
const listRows = (text: string) =>
  text
    .split("\n")
    .filter((line) => line.startsWith("| `"))
    .map((line) => ({ name: quoted(line)[0] ?? "", line }));

/** The rows of the symbols. */
const rows = listRows(page.replace(fieldsSection, "").replace(metricsSection, ""));

/** Returns the symbols of one kind that have a counterpart, with the cells that describe it. */
function listCounterparts(kind: string) {
  const [, leftOut = ""] = page.split("## Without a counterpart");
  const found = rows.flatMap(({ name, line }) => {
    const symbol = symbols.find((candidate) => candidate.name === name);
    if (symbol?.kind !== kind || leftOut.includes(line)) return [];
    return [{ ...symbol, cells: line.replaceAll(/[` ]/g, "").split("|").slice(2) }];
  });
  expect(found).not.toEqual([]);
  return found;
}

function quoted(text: string): string[] {
  return [...text.matchAll(/`([^`]+)`/g)].map((match) => match[1] ?? "");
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
});

test("each constant of the page has the Go package's value", () => {
  for (const { name, value, cells } of listCounterparts("const"))
    expect(cells[0], name).toBe(value);
});

test("each error of the page has that code and status", () => {
  for (const { name, cells } of listCounterparts("error")) {
    const [code = "", status] = cells;
    expect(ERRORS, name).toHaveProperty([code, "status"], Number(status));
  }
});

test("each request and command of the page exists", async () => {
  const requests = new Set(ROUTES.map(({ spec }) => `${spec.method.toUpperCase()} ${spec.path}`));
  const commands = await commandLines();
  const [callable = "", others = ""] = page.split("## Errors");
  for (const { name, line } of rows) {
    const named = quoted(line).filter((text) => /^[A-Z]+ \//.test(text));
    for (const request of named) expect(requests, name).toContain(request);
    if (others.includes(line)) continue;
    const [, , , command = ""] = line.split("|").map((cell) => quoted(cell)[0]);
    expect([name, command, command === "" || commands.has(command)]).toEqual([name, command, true]);
  }
  expect(callable).toContain("`tpl create`");
  const inFields = quoted(fieldsSection).filter((text) => /^[A-Z]+ \//.test(text));
  for (const request of inFields) expect(requests).toContain(request);
});

/** The schema that has the fields of each Go type. */
const SCHEMAS: Record<string, unknown> = {
  ListSnapshotsOptions: ROUTES.find(({ spec }) => spec.path === "/v1/snapshots")?.spec.query,
  ReplicaStatus: replicaSchema,
  RootfsArtifactInfo: artifactInfoSchema,
  SnapshotInfo: snapshotInfoSchema,
  SnapshotOperationInfo: snapshotOperationSchema,
  SnapshotRuntimeRefInfo: runtimeRefSchema,
  SnapshotStorageStatus: storageStatusSchema,
  TemplateCompatMatrix: compatMatrixSchema,
  TemplateCompatRow: compatRowSchema,
  TemplateCompatSummary: compatMatrixSchema.shape.summary,
  TemplateImageJobInfo: jobInfoSchema,
  TemplateInfo: templateInfoSchema,
  TemplateNodeCompat: nodeCompatSchema,
};

const toSnakeCase = (name: string): string =>
  name.replaceAll(/(?<=[a-z\d])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/g, "_").toLowerCase();

test("the API has every field of the Go types, except those that the page lists as absent", () => {
  const fields = readWords("test/fixtures/seed-fields.txt").flatMap(([type = "", ...names]) => {
    const { shape } = SCHEMAS[type] as { shape: object };
    return names.map((name) => ({ name: `${type}.${name}`, exists: toSnakeCase(name) in shape }));
  });
  const listNames = (exists: boolean) =>
    fields.filter((field) => field.exists === exists).map(({ name }) => name);
  const [different = [], absent = []] = fieldsSection
    .split("do not have these fields:")
    .map((text) => listRows(text).map(({ name }) => name));
  expect(absent.toSorted()).toEqual(listNames(false).toSorted());
  expect(listNames(true)).toEqual(expect.arrayContaining(different));
});

test("each metric of the page exists, with that label", () => {
  const reference = listRows(read("docs/reference/metrics.md"));
  const named = metricsSection.split("\n").filter((line) => /^\|.*`templatecenter_/.test(line));
  expect(named).not.toEqual([]);
  for (const line of named) {
    const [, , metric, label] = line.split("|").map((cell) => quoted(cell)[0]?.split("=")[0]);
    const found = reference.find(({ name }) => name === metric);
    expect(found, line).toBeDefined();
    if (label !== undefined) expect(quoted(found?.line.split("|")[3] ?? ""), line).toContain(label);
  }
});

/** Agents that were set up for the MCP tools of the latest release keep working. */
import { Client } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { TestDaemon } from "../support/daemon.ts";
import { LATEST_RELEASE, readReleased } from "../support/released.ts";
import { SchemaChange, type Schema } from "./schema-change.ts";

/** The schema of each tool's arguments, by the tool's name. */
type Tools = Readonly<Record<string, Schema>>;

const NO_COMPONENTS = { components: { schemas: {} } };

function findToolLosses(then: Tools, now: Tools): string[] {
  const schemas = new SchemaChange(NO_COMPONENTS, NO_COMPONENTS);
  return Object.entries(then).flatMap(([name, had]) => {
    const has = now[name];
    return has === undefined ? [`${name} is gone`] : schemas.request(had, has, name);
  });
}

const client = new Client({ name: "test", version: "1" });
let daemon: TestDaemon;
let present: Tools;

beforeAll(async () => {
  daemon = await TestDaemon.make("rootfs");
  await daemon.start();
  const args = [await buildExecutable(), "--data-dir", daemon.dataDir, "mcp"];
  await client.connect(new StdioClientTransport({ command: process.execPath, args }));
  const { tools } = await client.listTools();
  present = Object.fromEntries(tools.map(({ name, inputSchema }) => [name, inputSchema as Schema]));
});
afterAll(() => client.close().finally(() => daemon.remove()));

describe("the MCP server of the latest release", () => {
  const then = readReleased(LATEST_RELEASE, "mcp") as Tools;

  it("has every tool, argument and value of the release, and no new requirements", () => {
    expect(findToolLosses(then, present)).toEqual([]);
  });

  it("notices a lost tool, a lost argument and a new requirement", () => {
    const { run_command: _tool, create_sandbox: create, ...others } = present;
    const { cpus: _argument, ...properties } = create!.properties!;
    const changed = { ...others, create_sandbox: { ...create, properties, required: ["image"] } };
    expect(findToolLosses(then, changed)).toEqual([
      "create_sandbox.cpus is gone",
      "create_sandbox.image is required now",
      "run_command is gone",
    ]);
  });
});

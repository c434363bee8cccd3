/** Programs, scripts and configurations for the latest release keep working. */
import type { Command } from "commander";
import { describe, expect, it } from "vitest";
import type { CliIo } from "../../src/client/api/io.ts";
import { registerLocal } from "../../src/cli/host/local.ts";
import { runCli } from "../../src/cli/run.ts";
import { environmentName, loadConfig } from "../../src/daemon/host/config.ts";
import { realRandom } from "../../src/system/random.ts";
import { openApiDocument } from "../../src/daemon/http/v1/openapi.ts";
import { realClock } from "../support/real-clock.ts";
import { LATEST_RELEASE, readReleased } from "../support/released.ts";
import { findApiLosses, type ApiDocument } from "./api-change.ts";
import { commandTree, lostCommands, type CommandTree } from "./command-tree.ts";

interface Changeable {
  readonly properties: Record<string, { enum?: string[]; maxLength?: number }>;
  readonly required: string[];
}
type Schemas = Record<"Job" | "CreateFromImageRequest", Changeable>;

describe("the API of the latest release", () => {
  const then = readReleased(LATEST_RELEASE, "api") as ApiDocument;
  const now = JSON.parse(JSON.stringify(openApiDocument("1"))) as ApiDocument;

  it("has every route, parameter, field and value of the release, and no new requirements", () => {
    expect(findApiLosses(then, now)).toEqual([]);
  });

  it.each<[string, (schemas: Schemas, document: ApiDocument) => void, string]>([
    [
      "a route",
      (_, { paths }) => void Reflect.deleteProperty(paths["/v1/tags/{name}"]!, "get"),
      "GET /v1/tags/{name} is gone",
    ],
    ["a field", ({ Job }) => delete Job.properties["job_id"], "200.job_id is gone"],
    ["a state", ({ Job }) => Job.properties["status"]!.enum!.pop(), "200.status="],
    [
      "a request's field",
      ({ CreateFromImageRequest: it }) => delete it.properties["labels"],
      "body.labels is gone",
    ],
    [
      "the option to omit a field",
      ({ CreateFromImageRequest: it }) => it.required.push("labels"),
      "body.labels is required now",
    ],
    [
      "long values",
      ({ CreateFromImageRequest: it }) => (it.properties["source_image_ref"]!.maxLength = 3),
      "source_image_ref has maxLength 3 now",
    ],
  ])("notices the loss of %s", (_what, lose, message) => {
    const changed = structuredClone(now);
    lose(changed.components.schemas as unknown as Schemas, changed);
    expect(findApiLosses(then, changed).join("\n")).toContain(message);
  });
});

describe("the command line of the latest release", () => {
  const then = readReleased(LATEST_RELEASE, "cli") as CommandTree;

  it("has every command, argument and flag of the release, and no new requirements", async () => {
    const now = await presentCommands();
    expect(lostCommands(then, now)).toEqual([]);
    const { "tpl list": list = [], "tpl watch": _gone, ...rest } = now;
    const changed = { ...rest, "tpl list": [...list.filter((it) => it !== "--json"), "<>"] };
    expect(lostCommands(then, changed).sort()).toEqual([
      "command tpl watch is gone",
      "tpl list: --json is gone",
      "tpl list: <> is required now",
    ]);
  });
});

/** The commands that the executable has. */
async function presentCommands(): Promise<CommandTree> {
  const io: CliIo = {
    out: () => undefined,
    err: () => undefined,
    env: {},
    isTty: false,
    columns: 0,
    readStdin: async () => "",
    async *stdin() {
      // The terminal gets no input.
    },
    write: async () => undefined,
    interrupted: new AbortController().signal,
    clock: realClock,
  };
  const ports = { clock: realClock, random: realRandom, version: "1" };
  const found: Command[] = [];
  await runCli(["help"], io, {
    version: "1",
    extraCommands(program) {
      registerLocal(program, io, ports);
      found.push(program);
    },
  });
  return commandTree(found[0]!);
}

describe("the configuration of the latest release", () => {
  const then = readReleased(LATEST_RELEASE, "config") as Readonly<
    Record<string, readonly unknown[]>
  >;
  const cases = Object.entries(then).flatMap(([key, values]) =>
    values.map((value): [string, unknown] => [key, value]),
  );

  it.each(cases)("accepts %s = %j in the file and in the environment", (key, value) => {
    // These settings require another one.
    const needed = {
      ...(value === "exec" && { [environmentName("exec_driver")]: "/usr/lib/driver" }),
      ...(key === "bucket_url" && { [environmentName("bucket_key_file")]: "/etc/bucket.key" }),
      ...(["peers", "bootstrap_expect"].includes(key) && {
        [environmentName("cluster_secret_file")]: "/etc/cluster.secret",
      }),
      ...(["cluster_secret_file", "bootstrap_expect"].includes(key) && {
        [environmentName("peers")]: "nodes.example.test",
      }),
    };
    const base = { flags: {}, environment: needed, hostname: "host-a" };
    const file = { path: "config.toml", text: `${key} = ${JSON.stringify(value)}\n` };
    const { config } = loadConfig({ ...base, file });
    expect(Object.keys(config)).toContain(key);
    const environment = { ...needed, [environmentName(key)]: String(value) };
    expect(loadConfig({ ...base, environment }).config).toEqual(config);
  });
});

/** Gives wrong values to every option, argument and field, and reads the errors as their user. */
import { execFileSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Argument, Option } from "commander";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Client } from "../../src/client/library/index.ts";
import { type FieldProblem, fieldName, isIndex, parsePointer } from "../../src/domain/index.ts";
import { findLeaves, parse, type Leaf } from "../integration/http/cli-commands.ts";
import { document } from "../support/api-document.ts";
import { openCliShell } from "../support/cli-shell.ts";
import type { Row } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { connectMcp } from "./setup/mcp-client.ts";
import { POINTER, ZOD_WORDING, startSweptNode, type SweptNode } from "./setup/wrong-values.ts";

let node: SweptNode;

beforeAll(async () => {
  node = await startSweptNode();
});
afterAll(() => node.remove());

/** Is no host name and no image reference, so that no command connects anywhere with it. */
const NONSENSE = "? ?";
const LONG = "?".repeat(4_500);
const HUGE = "999999999";

describe("the command line", () => {
  /** They serve until they are stopped, or change the cluster. Only their parsers get values. */
  const NOT_RUN =
    /^(docker-api|port-forward|attach|wait|restore|import cubesandbox|sandbox (mount|publish)|cluster (leave|join|remove|drain))$/;
  const REMOVES = /\b(delete|rm|rmi|stop|kill|restart|pause|rename|set-alias|commit|redo|fork)$/;
  const FILE = /^(file|dir|folder|path)$/;

  const placeholder = (input: Option | Argument): string =>
    "flags" in input ? (/[<[](.*)[>\]]$/.exec(input.flags)?.[1] ?? "") : input.name();

  function listWrongValues(input: Option | Argument): string[] {
    const kind = placeholder(input);
    if (FILE.test(kind)) return [join(node.dir, "missing", "file")];
    if (/^(n|number|count|size|time|duration|millicores|port|bytes|lines)$/.test(kind))
      return [NONSENSE, HUGE, ...(kind === "size" ? [`${HUGE}g`, "1"] : [])];
    const pairs = kind.includes("=") ? [`${LONG}=a`, `a=${LONG}`] : [];
    const parts = kind.includes(":") ? [`${NONSENSE}:/proc`, `a:${NONSENSE}`] : [];
    return [NONSENSE, LONG, ...pairs, ...parts];
  }

  function chooseValidValue({ path }: Leaf, input: Option | Argument): string {
    const [line, missing] = [path.join(" "), join(node.dir, "missing", "file")];
    const byKind: Record<string, string | undefined> = {
      ...(!REMOVES.test(line) && { sandbox: "box", template: "web", "image|template": "web" }),
      ...(/^(project|secret) update$/.test(line) && {
        name: path[0] === "secret" ? "KEY" : "team",
      }),
      images: `oci:${missing}`,
      dir: node.dir,
      file: missing,
      url: "http://127.0.0.1:1/",
      time: "1h",
      n: "1",
      size: "64m",
      setting: "on",
      labels: "a=b",
      source: "box:/a",
      target: "box:/b",
      uploads: "0".repeat(64),
      ...(line === "import" && { file: join(node.dir, "request.json") }),
    };
    return byKind[placeholder(input)] ?? "other";
  }

  /** Options without which a command stops before it looks at the others. */
  function listCompanions(line: string): string[] {
    const [missing, request] = [join(node.dir, "missing", "file"), join(node.dir, "request.json")];
    const output = join(node.dir, "output");
    const byCommand: Record<string, string[] | undefined> = {
      build: ["--check"],
      "tpl build": ["--check"],
      "tpl create-from-image": ["--image", `oci:${missing}`],
      "tpl create": ["-f", request],
      "tpl commit": ["-f", request],
      "tpl set-alias": ["--clear"],
      "tpl export": ["-o", output],
      "snapshot export": ["-o", output],
      "artifact download": ["--output", output],
      "snapshot deliver": ["--node", "other"],
      "sandbox resize": ["--cpus", "1"],
      "secret create": ["--host", "a.test"],
      "token create": ["--name", "ci", "--role", "use"],
      "webhook update": ["--attempts", "1"],
      rollback: ["--sandbox-id", "other", "--snapshot-id", "other"],
    };
    return byCommand[line] ?? [];
  }

  /** Returns a command line in which only this value is wrong. */
  function toArguments(leaf: Leaf, input: Option | Argument, value: string): string[] {
    const { registeredArguments } = leaf.command;
    const valueOf = (one: Argument) => (one === input ? value : chooseValidValue(leaf, one));
    const flags = "flags" in input ? [input.short ?? input.long ?? "", value] : [];
    const count = Math.max(1, registeredArguments.indexOf(input as Argument) + 1);
    const words = registeredArguments.filter(({ required }, at) => required || at < count);
    const companions = listCompanions(leaf.path.join(" "));
    return [...leaf.path, ...companions, ...flags, ...words.map(valueOf)];
  }

  function isRefusedByParser(input: Option | Argument, value: string): boolean {
    try {
      parse(input, value);
      return false;
    } catch {
      return true;
    }
  }

  function findFault(input: Option | Argument, value: string, code: number, err: string) {
    const errors = err.split("\n").filter((line) => line.startsWith("error: "));
    const text = errors.join("\n").replaceAll(value, "VALUE");
    if (POINTER.test(text)) return "has a pointer";
    if (ZOD_WORDING.test(text)) return "has zod's wording";
    if (/internal error|has a fault here/.test(text)) return "is unexpected";
    if (code !== 2) return undefined;
    if (/(?<![\w.])[a-z]+_[a-z_]+\b/.test(text)) return "names a field of the API";
    // A file is known by its path, and an argument by its value or its name in the help.
    if ((FILE.test(placeholder(input)) || !("flags" in input)) && text.includes("VALUE"))
      return undefined;
    if (!("flags" in input) && text.includes(input.name().replace(/s$/, ""))) return undefined;
    const name = "flags" in input ? (input.short ?? input.long) : `<${input.name()}>`;
    const count = text
      .replaceAll(/`.*`/g, "")
      .split(/[\s:,;()']+/)
      .filter((word) => word === name).length;
    return count === 1 ? undefined : `names ${name} ${count} times`;
  }

  test(
    "names each option and argument as it was typed, once",
    async () => {
      const shell = await openCliShell();
      const leaves = await findLeaves(shell).finally(() => shell.close());
      const faults: string[] = [];
      let refusals = 0;
      for (const leaf of leaves.filter(
        (one) => one.calledAs === "templatecenter" && !one.isLocal,
      )) {
        const line = leaf.path.join(" ");
        const { options, registeredArguments } = leaf.command;
        for (const input of [
          ...options.filter(({ required }) => required),
          ...registeredArguments,
        ]) {
          for (const value of listWrongValues(input)) {
            // `run` and `create` share their code with `sandbox run`, but start slower.
            const onlyParses = NOT_RUN.test(line) || line === "run" || line === "create";
            if (onlyParses && !isRefusedByParser(input, value)) continue;
            const args = toArguments(leaf, input, value);
            const { code, err } = await node.run(args);
            if (onlyParses || code === 2) refusals++;
            const fault = findFault(input, value, onlyParses ? 2 : code, err);
            if (fault !== undefined)
              faults.push(`${args.join(" ")} ${fault}: ${err}`.replaceAll(/\?{9,}/g, "LONG"));
          }
        }
      }
      expect(faults).toEqual([]);
      expect(refusals).toBeGreaterThan(400);
    },
    scaled(120_000),
  );

  test.each([
    ["sandbox run web --container-memory 1k", "--container-memory must be at least 6 MiB"],
    ["sandbox run web --network lan --allow-out a/b", "--allow-out must be an address"],
    ["sandbox run web --add-host ?:?", "--add-host: the address must be an IP address"],
    ["sandbox run web --container --memory 128 --container-memory 1", "--container-memory must"],
    ["sandbox run web --rm --restart always", "--restart cannot be combined with --rm"],
    ["sandbox run web --no-durable --checkpoint-every 1h", "--checkpoint-every is for durable"],
    ["sandbox run web -m lots", '-m "lots" must be'],
    ["sandbox run web --memory=lots", '--memory "lots" must be'],
    [
      "sandbox run web --allow-out a.test --deny-out 192.0.2.1",
      "--allow-out names a domain, which has no effect unless internet access is off or --deny-out has",
    ],
    ["run --pull often web", '--pull "often" must be one of missing, always, never'],
    ["network create wan --gateway 10.9.9.9", "--gateway: the gateway 10.9.9.9 needs a subnet"],
    ["volume create Big!", "the argument <name> must"],
    ["secret create A --host a/b", "--host must"],
  ])("says for `%s`: %s", async (line, text) => {
    const { err } = await node.run(line.split(" "));
    expect(err.slice(0, text.length + 7)).toBe(`error: ${text}`);
  });

  test("leads from the import of an image to pull, but not from that of a damaged bundle", async () => {
    const path = (name: string) => join(node.dir, name);
    const tar = (line: string) => execFileSync("tar", line.split(" "), { cwd: node.dir });
    tar("-cf oci.tar -C image .");
    tar("-czf oci.tgz -C image .");
    await writeFile(path("manifest.json"), '[{"Config":"request.json","Layers":[]}]');
    tar("-cf saved.tar request.json manifest.json");
    const kinds = { image: "oci", "oci.tar": "oci-archive", "saved.tar": "docker-archive" };
    for (const [name, kind] of Object.entries(kinds)) {
      expect((await node.run(["import", path(name)])).err).toBe(
        `error: ${path(name)} is an image, not a bundle\n` +
          `hint: convert the image: templatecenter pull ${kind}:${path(name)}\n`,
      );
    }
    expect((await node.run(["import", path("oci.tgz")])).err).toContain("pull docker-archive:");
    await writeFile(path("manifest.json"), "{}");
    tar("-cf damaged.bundle manifest.json");
    expect((await node.run(["import", path("damaged.bundle")])).err).toMatch(
      /^error: .*damaged.*\n$/,
    );
  });

  test("does not repeat a secret's value that was given as its variable", async () => {
    const { code, err } = await node.run("sandbox run web --secret KEY=sk-s3cret".split(" "));
    expect([code, err]).toEqual([2, expect.not.stringContaining("s3cret")]);
  });

  test("names the file and its field for a request in a file", async () => {
    const file = join(node.dir, "wrong.json");
    await writeFile(file, JSON.stringify({ containers: [{ envs: [{ key: 1, value: "" }] }] }));
    const text = `${file}: containers[0].envs[0].key must be a string\n`;
    for (const line of [
      "tpl render web",
      "resolve web",
      "tpl create",
      "tpl commit --sandbox-id box",
    ])
      expect(await node.run([...line.split(" "), "-f", file])).toEqual({
        code: 2,
        err: `error: ${text}`,
      });
    const old = await node.run(["template", "create", "--file", file], "cubemastercli");
    expect(old).toEqual({ code: 1, err: `cubemastercli run fail: ${text}` });
  });
});

describe("the API", () => {
  type Schema = (typeof document.components.schemas)[string];
  type Path = readonly string[];
  const WRONG_VALUES = [NONSENSE, LONG, "", -1.5, 1e18, [], { "": {} }];

  /** Yields the path of each object or list in a body, with the keys that it may have. */
  function* listParents(schema: Schema, path: Path): Generator<[Path, string[]]> {
    const named = document.components.schemas[schema.$ref?.split("/").at(-1) ?? ""];
    const { allOf = [], anyOf = [], oneOf = [], properties = {}, items } = named ?? schema;
    for (const part of [...allOf, ...anyOf, ...oneOf]) yield* listParents(part, path);
    const inner = items === undefined ? Object.entries(properties) : [["0", items] as const];
    if (inner.length > 0) yield [path, inner.map(([key]) => key)];
    for (const [key, field] of inner) yield* listParents(field, [...path, key]);
  }

  /** Gives all fields of one object the same value, which is wrong for some of them. */
  function fill(path: Path, keys: readonly string[], value: unknown): object {
    const toParent = (names: readonly string[], inner: unknown): object =>
      names[0] === "0" ? [inner] : Object.fromEntries(names.map((name) => [name, inner]));
    return path.reduceRight((inner, key) => toParent([key], inner), toParent(keys, value));
  }

  function findFaults(status: number, body: Row): string[] {
    const message = String(body["detail"]);
    const errors = (body["errors"] ?? []) as FieldProblem[];
    const texts = errors.map(
      ({ pointer, detail }) => `${fieldName(parsePointer(pointer))} ${detail}`,
    );
    const faults = [message, ...texts].filter(
      (text) => POINTER.test(text) || ZOD_WORDING.test(text),
    );
    // A detail that continues the field's name begins with a verb, or with the value.
    const repeats = errors.filter(
      ({ detail }) => !/^(must|is|has|needs|cannot|names|may|excludes|["'?]| is)/.test(detail),
    );
    const field = parsePointer(errors[0]?.pointer ?? "").findLast((key) => !isIndex(key));
    const isNamed = field === undefined || message.replaceAll(" ", "_").includes(field);
    return [
      ...faults,
      ...repeats.map(({ detail }) => detail),
      ...(status === 500 || !isNamed ? [message] : []),
    ];
  }

  test(
    "names each field of a body, without a pointer",
    async () => {
      const faults = new Set<string>();
      const tried = new Set<string>();
      for (const [route, operations] of Object.entries(document.paths)) {
        for (const [method, { requestBody }] of Object.entries(operations)) {
          const schema = requestBody?.content["application/json"]?.schema;
          if (schema === undefined) continue;
          const url = route
            .replace("sandboxes/{id}", "sandboxes/box")
            .replace("{pid}", "1")
            .replaceAll(/\{\w+\}/g, "other");
          for (const [path, keys] of listParents(schema, [])) {
            // Several routes share their large parts.
            const key = `${path.findLast((name) => !isIndex(name)) ?? route} ${keys.join()}`;
            if (tried.has(key)) continue;
            tried.add(key);
            for (const value of WRONG_VALUES) {
              // The unknown field keeps a request with acceptable values from taking effect.
              const request = { ...fill(path, keys, value), unknown: 1 };
              const { status, body } = await node.daemon.request(
                method.toUpperCase(),
                url,
                request,
              );
              for (const fault of findFaults(status, body))
                faults.add(`${route}: ${fault.slice(0, 200)}`);
            }
          }
        }
      }
      expect([...faults]).toEqual([]);
      expect(tried.size).toBeGreaterThan(120);
    },
    scaled(120_000),
  );

  test.each([
    [{ metadata: { a: 1 } }, "metadata.a must be a string"],
    [{ network: { allowOut: ["a/b"] } }, "network.allowOut[0] must be an address"],
    [{ network: { egressProxy: { address: "" } } }, "network.egressProxy"],
    [{ envVars: { A: "x".repeat(140_000) } }, "envVars"],
  ])("of E2B names its own fields (%#)", async (fields, text) => {
    const request = { templateID: "web", ...fields };
    const { status, body } = await node.daemon.request("POST", "/e2b/sandboxes", request);
    expect([status, String(body["message"]).slice(0, text.length)]).toEqual([400, text]);
  });
});

test("the library and MCP name their own options", async () => {
  const client = new Client({ dataDir: node.daemon.dataDir });
  const started = client.run("web", { command: "true", user: LONG, guest: { hostname: "a" } });
  await expect(started).rejects.toThrow(/^user must have at most/);
  const { call } = await connectMcp(node.daemon);
  await expect(call("create_sandbox", { image: "web", secrets: [NONSENSE] })).rejects.toThrow(
    '"secrets[0].name must',
  );
  await expect(call("create_sandbox", { image: "web", cpus: 0 })).rejects.toThrow(
    "create_sandbox: cpus must be more than 0",
  );
});

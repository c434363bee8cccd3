/** Input at and beyond the limits, through `docker-api`, MCP and the command line. */
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { type IncomingMessage, type OutgoingHttpHeaders, request } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { execa } from "execa";
import { expect, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { cli } from "../support/web-cluster.ts";
import { daemon, useDockerNode } from "./setup/docker-node.ts";
import { connectMcp } from "./setup/mcp-client.ts";

const user = new DockerUser();
const { attempt, docker } = user;
useDockerNode(user);

const MIB = 1024 ** 2;
const DEEP = "[".repeat(101);

async function send(path: string, body?: string, headers: OutgoingHttpHeaders = {}) {
  const method = body === undefined ? "GET" : "POST";
  const sent = request({ socketPath: user.socket, agent: false, method, path, headers });
  sent.on("error", () => undefined).end(body);
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  const { message } = (await json(response)) as { message: string };
  return `${response.statusCode} ${message}`;
}

const filter = (filters: object) => `filters=${encodeURIComponent(JSON.stringify(filters))}`;
const CREATE = "/containers/create";

test.each<[RegExp, ...Parameters<typeof send>]>([
  [/^413 the request body .* 8 MiB$/, CREATE, "{", { "content-length": 200_000_000 }],
  [
    /^413 the request body .* 8 MiB$/,
    CREATE,
    " ".repeat(8 * MIB + 1),
    { "transfer-encoding": "chunked" },
  ],
  [/^400 the request body has more than 100 levels/, CREATE, DEEP],
  [/^400 the request body .* 250000 values$/, CREATE, `{"Env":[${"[[[1]]],".repeat(62_500)}1]}`],
  [
    /^400 the header x-registry-auth .* 100 levels/,
    "/images/create?fromImage=a.invalid/a",
    "",
    { "x-registry-auth": btoa(DEEP) },
  ],
  [/^431 the request's URL with its headers .* 1 MiB$/, `/_ping?${"a".repeat(MIB)}`],
  [/^400 .* whose limit is 64 KiB/, `/containers/${"a".repeat(100_000)}/json`],
  [/^400 invalid Image: must have at most 4096/, CREATE, `{"Image":"${"a".repeat(4_097)}"}`],
  [/^400 the filters' JSON has more than 100 levels/, `/volumes?filters=${DEEP}`],
  [
    /^400 .* 1001 values, and the limit is 1000$/,
    `/volumes?${filter({ label: Array(1_001).fill("a") })}`,
  ],
  [
    /^400 .* 1025 characters, and the limit is 1024$/,
    `/networks?${filter({ name: ["a".repeat(1_025)] })}`,
  ],
  [/^400 .* the limit is 1024$/, `/images/json?${filter({ reference: ["[".repeat(1_025)] })}`],
  [/^400 .* 20000 instructions/, `/containers/json?${filter({ name: ["a{1000}".repeat(21)] })}`],
  [/^400 .* in Go's syntax/, `/volumes?${filter({ name: ["(?=a)"] })}`],
])("docker-api responds with %s", async (expected, ...call) => {
  expect(await send(...call)).toMatch(expected);
  expect(await docker("ps -q")).toBe("");
});

test("a name filter that would backtrack ends, and has Go's syntax", async () => {
  const name = "integration-test-network-for-the-checkout-service-of-europe";
  await docker(`network create ${name}`);
  await docker(`create --name ${name} -v ${name}:/data ${BOX}`);
  for (const list of ["network ls", "volume ls", "ps -a"]) {
    const select = async (pattern: string) => {
      const line = `${list} -q --filter name=${pattern}`;
      return [await docker(line), await user.own(line)].map((ids) => ids !== "");
    };
    expect(await select("^([a-z]+-?)+_default$"), list).toEqual([false, false]);
    expect(await select(String.raw`(?i)\AINTEGRATION-[[:alpha:]]+`), list).toEqual([true, true]);
  }
  await docker(`rm ${name}`);
});

test("a dev container's long label reaches the image, the container, its commit and its fork", async () => {
  const value = JSON.stringify(Array(2_000).fill({ id: "feature" }));
  mkdirSync(join(user.dir, "dev"));
  writeFileSync(
    join(user.dir, "dev/Dockerfile"),
    `FROM ${BOX}\nLABEL devcontainer.metadata='${value}'`,
  );
  await docker("build -t dev dev");
  await docker("run -d --name dev dev sleep 1000");
  await docker("commit dev saved");
  const fork = (await user.own("fork dev")).trim();
  for (const object of ["image inspect dev", "container inspect dev", "image inspect saved"]) {
    const labels: unknown = JSON.parse(await docker(object, "--format={{json .Config.Labels}}"));
    expect(labels, object).toEqual({ "devcontainer.metadata": value });
  }
  expect(JSON.parse(await user.own(`sandbox info ${fork} --json`))).toMatchObject({
    labels: { "devcontainer.metadata": value },
  });
  await user.own(`rm -f dev ${fork}`);
});

test.each([
  [`USER ${"x".repeat(257)}`, "", /Dockerfile:2: the name must have at most 256/],
  ["", ` --label long=${"x".repeat(65_537)}`, /the label long must have at most 65536/],
  ["#".repeat(MIB), "", /Dockerfile is larger than the limit of 1 MiB/],
])("docker build names what is too large (%#)", async (line, options, message) => {
  const dir = join(user.dir, "large");
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, "Dockerfile"), `FROM ${BOX}\n${line}`);
  expect((await attempt(`build large${options}`)).stderr).toMatch(message);
});

test("the reaper ends a line that is too long, without waiting for its end", async () => {
  await docker("run -d --name ryuk -p 8080 testcontainers/ryuk");
  const port = Number(/:(\d+)/.exec(await docker("port ryuk"))![1]);
  const client = connect(port, "127.0.0.1");
  client.write(`label=a=${"x".repeat(8_192)}`);
  expect(await client.toArray()).toEqual([]);
  await docker("stop ryuk");
});

test("the MCP server refuses a call that is too large, and continues", async () => {
  const { call } = await connectMcp(daemon);
  const file = { sandbox_id: "none", path: "a", content: "x".repeat(16 * MIB) };
  await expect(call("write_file", file)).rejects.toThrow("larger than the limit of 16 MiB");
  expect(await call("list_sandboxes")).toEqual({ sandboxes: [] });
});

/** Starts the executable as its first line says. */
const execute = async (line: string) =>
  execa("sh", [await buildExecutable(), "--data-dir", daemon.dataDir, ...line.split(" ")], {
    cwd: user.dir,
    reject: false,
  });

test.each([`run --env-file long ${BOX}`, "pull --file long", "config check --config long"])(
  "`%s` stops reading at the limit",
  async (line) => {
    writeFileSync(join(user.dir, "long"), "#".repeat(16 * MIB + 1));
    expect((await execute(line)).stderr).toMatch(/long is larger than the limit of 16 MiB/);
  },
);

test("the NODE_OPTIONS of an env file are for the guest, not for the command", async () => {
  writeFileSync(join(user.dir, "env"), "NODE_OPTIONS=--require=./missing.js");
  const { stdout, stderr } = await execute("run --rm --env-file env web sh -c set");
  expect(stdout, stderr).toContain("--require=./missing.js");
});

test("a suspension's reason is printed as text, and kept in JSON", async () => {
  const reason = "unpaid\u001b[2J\u009b\nnote: fine";
  await cli(daemon, "project create late");
  await cli(daemon, "project suspend late --reason", reason);
  const { stdout, stderr } = await daemon.cli(["project", "list"]);
  expect(stdout + stderr).toContain(String.raw`: unpaid\u001b[2J\u009b note: fine`);
  expect(JSON.parse(await cli(daemon, "project list --json"))).toHaveProperty(
    "items.1.suspended.reason",
    reason,
  );
});

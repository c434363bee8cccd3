/** Tests the command line's messages: errors without stacks, ports, sizes, and template lists. */
import { createServer, type Server } from "node:http";
import { mkdtemp, rm } from "node:fs/promises";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { runCli } from "../../../src/cli/run.ts";
import { unexpectedText } from "../../../src/cli/kit/error-text.ts";
import { AppError, errorText } from "../../../src/domain/index.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { aCluster, aJob, aTemplate } from "../../support/fake-http-service.ts";
import { realClock } from "../../support/real-clock.ts";
import { createPrinter } from "../../../src/client/api/plain-text.ts";

let shell: CliShell;
let dir: string;
/** Responds with a web page, and never responds below /v1/nodes. */
let foreignServer: Server;
let url: string;

beforeAll(async () => {
  shell = await openCliShell();
  dir = await mkdtemp(join(tmpdir(), "tc-words-"));
  foreignServer = createServer((request, response) => {
    if (request.method === "POST") response.setHeader("content-type", "application/json").end();
    else if (request.url?.startsWith("/v1/nodes") !== true) response.end("<html>hello</html>");
  });
  await new Promise<void>((done) => foreignServer.listen(0, "127.0.0.1", done));
  url = `http://127.0.0.1:${(foreignServer.address() as AddressInfo).port}`;
});
afterAll(async () => {
  foreignServer.closeAllConnections();
  foreignServer.close();
  await shell.close();
  await rm(dir, { recursive: true });
});

describe("errors", () => {
  test.each(["tpl list", "sandbox list", "cluster status", "tpl redo web"])(
    "of `%s` name a server that is no daemon, not the JSON that it lacks",
    async (command) => {
      const { code, err } = await shell.run(`--server ${url} ${command}`);
      expect(code).toBe(5);
      expect(err).toContain(`error: ${url} does not respond like a templatecenter daemon\n`);
      expect(err).toContain("hint: ");
    },
  );
  test("about files say what is wrong with them", async () => {
    const download = "artifact download rfs-1 --output";
    const folder = `error: ${dir} is a folder: name a file in it\n`;
    expect((await shell.run(`${download} ${dir}`)).err).toBe(folder);
    const lost = join(dir, "none/file");
    const away = `error: ${lost} cannot be written: no such file or directory\n`;
    expect((await shell.run(`${download} ${lost}`)).err).toBe(away);
    const bundle = await shell.run(`tpl export web --output ${lost}`);
    expect(bundle.err).toBe(away);
  });
  test("never have a stack, whatever a library puts into its message", () => {
    const cause = new Error("cut off\n    at read (file.js:1:2)\n    at node:internal/x:3");
    expect(errorText(new AppError("internal", "the build failed", { cause }))).toBe(
      "the build failed: cut off",
    );
    expect(unexpectedText(new TypeError("x is not a function"))).toBe(
      "templatecenter has a fault here, please report it: x is not a function",
    );
    expect(unexpectedText("only text")).toBe("only text");
  });
  test("are not shown after Ctrl-C, which ends a command whose daemon does not respond", async () => {
    const interrupt = new AbortController();
    let err = "";
    const run = runCli(
      ["--server", url, "node", "list"],
      {
        out: () => undefined,
        err: createPrinter((text) => (err += text)),
        env: {},
        isTty: false,
        columns: 0,
        readStdin: async () => "",
        async *stdin() {
          // There is no input.
        },
        write: async () => undefined,
        interrupted: interrupt.signal,
        clock: realClock,
      },
      { version: "1" },
    );
    await new Promise((requested) => foreignServer.once("request", requested));
    interrupt.abort();
    expect(await run).toBe(130);
    expect(err).toBe("");
  });
});

test("`cluster token` names the ports that the joining host must reach", async () => {
  shell.fixture.service.cluster = aCluster();
  const { out, err } = await shell.run("cluster token");
  expect(out).toBe("tcj1.secret\n");
  expect(err).toContain("TCP 10.0.0.1:7331: the joining host must reach");
  expect(err).toContain("TCP 7341 (--swarm-port)");
});

test("sizes are shown as they are and as stored, in lists and for one", async () => {
  const { service } = shell.fixture;
  const sizes = { artifact_size_bytes: 2 ** 30, artifact_disk_bytes: 3 * 2 ** 20 };
  service.templates[0] = aTemplate(sizes);
  expect((await shell.run("tpl info web")).out).toContain("artifact_on_disk: 3.0 MiB\n");
  expect((await shell.run("tpl list -o wide")).out).toMatch(/SIZE +ON_DISK\n.* 1.0 GiB +3.0 MiB\n/);
  service.artifacts[0] = { ...service.artifacts[0]!, disk_bytes: 5 * 2 ** 20 };
  expect((await shell.run("artifact list")).out).toMatch(/ON_DISK\n.* 5.0 MiB\n/);
});

test("a failed job's percent is where it stopped", async () => {
  const { service } = shell.fixture;
  service.jobs.push(
    aJob({ job_id: "job-f", status: "FAILED", phase: "DISTRIBUTING", progress: 100 }),
  );
  expect((await shell.run("job get job-f")).out).toContain("progress: 70%\n");
  expect((await shell.run("job list")).out).toMatch(/job-f .* 70% /);
});

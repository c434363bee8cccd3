/** The command line reaches the node `b` through real proxies, and the sandboxes run on `a`. */
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { makePair } from "../support/certificates.ts";
import { startCli, type CliProcess } from "../support/cli-process.ts";
import { waitFor } from "../support/daemon.ts";
import {
  PROXY_TIMEOUT_S,
  startNginx,
  startTraefik,
  type ReverseProxy,
} from "../support/reverse-proxies.ts";
import { b, dir, main, useSandboxPair } from "./setup/sandbox-pair.ts";

const STARTS = {
  "the manual's nginx": () => startNginx(dir, b.url),
  "a buffering nginx": () => startNginx(dir, b.url, /buffering|timeout/),
  Traefik: () => startTraefik(dir, b.url),
  "nginx without WebSockets": () => startNginx(dir, b.url, /Upgrade|Connection/),
  "an unconfigured nginx": () => startNginx(dir, b.url, /Upgrade|Connection|buffering|body_size/),
};
type Name = keyof typeof STARTS;
const WORKING: readonly Name[] = (Object.keys(STARTS) as Name[]).filter(
  (name) => name !== "an unconfigured nginx",
);

const proxies = new Map<string, ReverseProxy>();
const commands: CliProcess[] = [];
const sessions = new Map<Name, Awaited<ReturnType<typeof openSessions>>>();

function cli(name: Name, args: string[], terminal = false): CliProcess {
  const env = { NODE_EXTRA_CA_CERTS: join(dir, "cert.pem"), XDG_STATE_HOME: dir };
  const command = startCli(main, ["--server", proxies.get(name)!.url, ...args], { terminal, env });
  commands.push(command);
  return command;
}

async function openSessions(name: Name) {
  const port = String(7_000 + WORKING.indexOf(name));
  const echo = `busybox nc -l -p ${port} -e busybox cat & until busybox netstat -ltn | busybox grep :${port}; do sleep 0.2; done; wait`;
  await cli(name, ["exec", "one", "sh", "-c", echo]).shows(port);
  const script = 'while read name; do cat "/folder/$name"; done';
  const opened = {
    input: cli(name, ["exec", "-i", "one", "cat"]),
    terminal: cli(
      name,
      ["exec", "-it", "one", "sh", "-c", 'read a; echo "<$a>"; read a; echo "<$a>"; exit 7'],
      true,
    ),
    tunnel: cli(name, ["port-forward", "--stdio", "one", port]),
    folder: cli(name, [
      "run",
      "--rm",
      "-i",
      "-v",
      `${dir}/folder:/folder`,
      "web",
      "sh",
      "-c",
      script,
    ]),
  };
  for (const command of Object.values(opened)) {
    command.child.stdin.write("first\n");
    await command.shows(command === opened.terminal ? "<first>" : "first");
  }
  return opened;
}

useSandboxPair();
beforeAll(async () => {
  for (const [name, pem] of Object.entries(makePair("proxy")))
    writeFileSync(join(dir, `${name}.pem`), pem);
  mkdirSync(join(dir, "folder"));
  for (const name of ["first", "second"]) writeFileSync(join(dir, "folder", name), `${name}\n`);
  // nginx takes bodies of 1 MiB by default.
  writeFileSync(join(dir, "large"), randomBytes(3_000_000));
  for (const [name, start] of Object.entries(STARTS)) proxies.set(name, await start());
});
afterAll(async () => {
  for (const { child } of commands) child.kill("SIGKILL");
  for (const proxy of proxies.values()) await proxy.stop();
});

describe("with open sessions", () => {
  beforeAll(async () => {
    await Promise.all(WORKING.map(async (name) => sessions.set(name, await openSessions(name))));
    // The silence itself is what is tested.
    await sleep((PROXY_TIMEOUT_S + 2) * 1_000);
  });

  describe.each(WORKING)("through %s", (name) => {
    test.each(["input", "tunnel", "folder"] as const)("the %s outlasts a silence", async (kind) => {
      const { child, ended } = sessions.get(name)![kind];
      child.stdin.end("second\n");
      expect(await ended).toMatchObject({ code: 0, stdout: "first\nsecond\n" });
    });

    test("a terminal outlasts a silence", async () => {
      const { child, ended } = sessions.get(name)!.terminal;
      child.stdin.write("second\n");
      expect(await ended).toMatchObject({ code: 7, stdout: expect.stringContaining("<second>") });
    });

    test("a refusal has the daemon's message", async () => {
      const { stderr } = await cli(name, ["port-forward", "--stdio", "one", "9"]).ended;
      expect(stderr).toMatch(/^error: .*port 9/);
    });

    test("3 MB are copied in both directions", async () => {
      const [source, copy] = [join(dir, "large"), join(dir, name)];
      for (const args of [
        ["cp", source, "one:/large"],
        ["cp", "one:/large", copy],
        ["exec", "one", "busybox", "rm", "/large"],
      ])
        expect(await cli(name, args).ended).toMatchObject({ code: 0, stderr: "" });
      expect(readFileSync(copy).equals(readFileSync(source))).toBe(true);
    });
  });
});

test.each([
  ["port-forward --stdio one 8080", "let the proxy pass WebSockets"],
  ["run --rm -v DIR/folder:/folder web cat /folder/first", "let the proxy pass WebSockets"],
  ["cp DIR/large one:/large", "client_max_body_size"],
])("through an unconfigured nginx, %s names the missing setting", async (line, advice) => {
  const args = line.split(" ").map((word) => word.replace("DIR", dir));
  const { code, stderr } = await cli("an unconfigured nginx", args).ended;
  expect(stderr).toContain(advice);
  expect(code).not.toBe(0);
});

test("through an unconfigured nginx, a command gets its input in separate requests", async () => {
  const command = cli("an unconfigured nginx", ["exec", "-i", "one", "cat"]);
  command.child.stdin.write("first\n");
  await command.shows("first");
  command.child.stdin.end("second\n");
  expect(await command.ended).toMatchObject({ code: 0, stdout: "first\nsecond\n" });
});

test("a proxy without its daemon gives the error of an unreachable daemon", async () => {
  await b.stop();
  onTestFinished(async () => {
    await b.start({ flags: ["--listen", new URL(b.url).host] });
    await waitFor(
      "the sandbox",
      async () => (await b.request("GET", "/v1/sandboxes/one")).status === 200,
    );
  });
  for (const name of WORKING) {
    const { stderr } = await cli(name, ["port-forward", "--stdio", "one", "8080"]).ended;
    expect(stderr).toContain("no daemon responds behind the proxy");
  }
});

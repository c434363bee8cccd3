/** Commands that a project's user sends through node c, to sandboxes on other nodes. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:net";
import { buffer } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli, type CliProcess } from "../support/cli-process.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { cli as asOperator, startWebCluster } from "../support/web-cluster.ts";

let a: TestDaemon, b: TestDaemon, c: TestDaemon;
let main = "";
let token = "";

beforeAll(async () => {
  main = await buildExecutable();
  [a, b, c] = await startWebCluster();
  await asOperator(a, "tpl redo web --node b --wait");
  await asOperator(a, "tpl share web");
  await asOperator(c, "project create acme");
  const made = await asOperator(c, "token create --role write --project acme --json");
  token = String((JSON.parse(made) as Row)["token"]);
});
afterEach(async () => {
  for (const id of (await asOperator(c, "ps -aq")).split("\n").filter(Boolean))
    await asOperator(c, `rm -f ${id}`);
});
afterAll(() => Promise.all([a, b, c].map((node) => node.remove())));

function start(line: string, last: string[] = [], options = {}): CliProcess {
  const started = startCli(
    main,
    ["--server", c.url, "--token", token, ...line.split(" "), ...last],
    options,
  );
  onTestFinished(() => void started.child.kill("SIGKILL"));
  return started;
}

async function cli(line: string, ...last: string[]): Promise<string> {
  const { code, stdout, stderr } = await start(line, last).ended;
  expect(code, `${line}: ${stderr}`).toBe(0);
  return stdout;
}

async function expectError(line: string, text: string): Promise<void> {
  const { code, stderr } = await start(line).ended;
  expect(stderr, line).toContain(text);
  expect(code, line).not.toBe(0);
}

const run = async (flags: string, script: string) =>
  (await cli(`run -d --node a ${flags} web sh -c`, script)).trim();
const logShows = (id: string, pattern: RegExp) =>
  waitFor(`${pattern} in the log`, async () => pattern.test(await cli(`logs ${id}`)));
const TRAPS = "trap 'echo hup' HUP; trap 'exit 4' TERM; echo up; while :; do sleep 0.2; done";

test("kill, wait, restart and inspect follow a sandbox with one of docker's names through a move", async () => {
  const id = await run("--name My_app.1 --init --platform linux/amd64 -l a.b=c", TRAPS);
  await run("--name My_app.10 --rm", TRAPS);
  const state = () =>
    cli(
      "inspect My_app.1 -f",
      "{{.State.Status}} {{.State.Running}} {{.State.ExitCode}} {{.Config.Labels.a.b}}",
    );
  const waiting = start("wait My_app.1 missing My_app.10");
  for (const name of ["^My_app.1$", "^/My_app.1$"])
    expect(await cli(`ps -q -f name=${name}`)).toBe(`${id}\n`);
  expect(await cli("cp My_app.1:/www -")).toContain("index.html");
  await logShows(id, /up/);
  await asOperator(a, `sandbox move ${id} b`);
  expect(await cli("kill -s SIGHUP My_app.1")).toBe("My_app.1\n");
  await logShows(id, /hup/);
  expect(await state()).toBe("running true 0 c\n");
  await cli("restart My_app.1");
  await waiting.shows("4\n");
  await logShows(id, /hup\n.*up\n/s);
  expect(await cli("restart -t 0 My_app.10")).toBe("My_app.10\n");
  await expectError("ps -f name=(", "is not a regular expression");
  await expectError("inspect -f {{.State.Typo}} My_app.1", "there is no field .State.Typo");
  await cli("kill My_app.1 My_app.10");
  expect(await waiting.ended).toMatchObject({
    stdout: "4\n137\n",
    stderr: expect.stringContaining("missing") as string,
  });
  expect(await state()).toBe("exited false 137 c\n");
  await expectError("kill My_app.1", "is not running");
});

test("wait reports an exit that a restart policy follows, and a deletion", async () => {
  await run("--name again --restart always", "sleep 3; exit 6");
  expect(await cli("wait again")).toBe("6\n");
  await run("--name doomed", TRAPS);
  const waiting = start("wait doomed");
  await logShows("doomed", /up/);
  await cli("rm -f doomed");
  expect(await waiting.ended).toEqual({ code: 0, stdout: "137\n", stderr: "" });
});

test("attach shares a shell between clients, and detaches by keys", async () => {
  await run("--name shell -it", "exec sh");
  const first = start("attach shell", [], { terminal: true });
  first.child.stdin.write("kept=5; busybox stty size\n");
  await first.shows("30 120");
  first.child.stdin.write("\u0010\u0011");
  expect((await first.ended).code).toBe(0);
  const second = start("attach shell");
  second.child.stdin.end("exit $kept\n");
  expect((await second.ended).code).toBe(5);
  await cli("run --name plain web");
  await expectError("attach plain", "logs -f plain");
});

test("--mount and --network none take effect, and options that cannot are refused by name", async () => {
  await run("--name box --network none --mount type=volume,src=data,dst=/data,readonly", TRAPS);
  await expectError("exec box busybox touch /data/file", "Read-only");
  expect(await cli("inspect -f {{.network.allow_internet_access}} box")).toBe("false\n");
  for (const [line, text] of [
    ["run --mount type=npipe,src=a,dst=/x web", "type=npipe is not supported"],
    ["run --mount src=data,dst=/x,volume-subpath=y web", "volume-subpath is not supported"],
    ["run --mount dst=/x web", "source=NAME"],
    ["run --network host web", "the host's network"],
    ["run --network none --allow-out example.org web", "leave out --allow-out"],
    ["run --name _x web", "begin with a letter or digit"],
    ["build --platform linux/s390x", "linux/amd64 or linux/arm64"],
    ["kill -s NONE box", "such as HUP"],
    ["image inspect box", "there is no image or template"],
    ["port-forward box 70000", "65535"],
    ["port-forward --stdio box 1 2", "takes one port"],
  ] as const)
    await expectError(line, text);
  expect(await cli("version -f {{.Server.Version}}")).toBe(await cli("--version"));
});

test("port-forward carries both directions, and follows its sandbox through a pause and a move", async () => {
  // As with ssh, the server speaks first. It also responds after the end of its input.
  const server = "echo 'echo hello; cat; echo bye' > /serve; busybox nc -ll -p 7 -e sh /serve";
  const id = await run("--name echo --auto-resume", server);
  const forward = start("port-forward echo :7 :9");
  const [printed] = (await once(forward.child.stdout, "data")) as [string];
  const [open = 0, closed = 0] = [...printed.matchAll(/127\.0\.0\.1:(\d+)/g)].map(([, port]) =>
    Number(port),
  );
  const greet = async () => {
    const socket = connect({ port: open, host: "127.0.0.1", allowHalfOpen: true });
    await once(socket, "readable");
    expect(String(socket.read())).toBe("hello\n");
    return socket;
  };
  const exchange = async (size: number) => {
    const bytes = randomBytes(size);
    const received = await buffer((await greet()).end(bytes));
    expect(received.equals(Buffer.concat([bytes, Buffer.from("bye\n")]))).toBe(true);
  };
  await exchange(8_000_000);
  await Promise.all([0, 1, 100_000].map(exchange));
  await expect(buffer(connect(closed, "127.0.0.1"))).rejects.toThrow("ECONNRESET");
  await expectError(`port-forward echo ${open}:7`, `cannot listen on port ${open}`);

  (await greet()).resetAndDestroy();
  await expect.poll(() => cli("exec echo busybox netstat -tn")).not.toContain("ESTABLISHED");
  await cli("sandbox pause echo");
  await exchange(10);
  const interrupted = buffer(await greet()).catch(String);
  await asOperator(a, `sandbox move ${id} b`);
  expect(await interrupted).toContain("ECONNRESET");
  await exchange(10);

  const stdio = start("port-forward --stdio echo 7");
  await stdio.shows("hello");
  stdio.child.stdin.end("typed\n");
  expect(await stdio.ended).toEqual({ code: 0, stdout: "hello\ntyped\nbye\n", stderr: "" });
  // The port closes first, while the input stays open.
  const request = start("port-forward --stdio echo 8080");
  request.child.stdin.write("GET /health HTTP/1.0\r\n\r\n");
  expect(await request.ended).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/ok\n$/) as string,
  });
  await expectError("port-forward --stdio echo 9", "nothing listens on port 9");
  forward.child.kill("SIGINT");
  expect(await forward.ended).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("nothing listens on port 9") as string,
  });
});

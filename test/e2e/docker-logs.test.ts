/** Large logs of containers, with docker's client and real guests. */
import { expect, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";
import { daemon, useDockerNode } from "./setup/docker-node.ts";
import { exchange } from "./setup/port-node.ts";
import { addTemporaryMember } from "./setup/temporary-member.ts";

const user = new DockerUser();
const { docker, expectFailure, own } = user;

useDockerNode(user);

/** Writes numbered lines of about 1,000 bytes. */
const flood = (from: number | string, to: number | string) =>
  `busybox awk 'BEGIN { p = sprintf("%0990d", 0); for (i = ${from}; i <= ${to}; i++) print i, p }'`;
const awaitFile = (path: string) => `until [ -e ${path} ]; do sleep .2; done`;

/** Returns the runs of consecutive numbers, such as `1-5 8-9`. */
function toRanges(log: string): string {
  const numbers = log
    .trimEnd()
    .split("\n")
    .map((line) => Number(/^(\d+) 0{990}$/.exec(line)?.[1]));
  return numbers
    .map(
      (number, at) =>
        (numbers[at - 1] === number - 1 ? "" : ` ${number}`) +
        (numbers[at + 1] === number + 1 ? "" : `-${number}`),
    )
    .join("")
    .trim();
}

const awaitLine = (name: string, number: number) =>
  waitFor(`line ${number}`, async () =>
    (await docker(`logs --tail 1 ${name}`)).startsWith(`${number} `),
  );

test("max-size and max-file bound the log, and wrong options are refused", async () => {
  await docker(
    `run --name small --log-opt max-size=50k --log-opt max-file=2 ${BOX} sh -c`,
    flood(1, 500),
  );
  expect(toRanges(await docker("logs small"))).toMatch(/^4[0-2]\d-500$/);
  await docker("rm small");
  await expectFailure(`create --log-opt max-size=much ${BOX}`, 1, "max-size=much");
  await expectFailure(`create --log-opt max-file=0 ${BOX}`, 1, "max-file=0");
  await expectFailure(`create --log-opt maxsize=1m ${BOX}`, 1, "unknown log opt 'maxsize'");
});

test("a container's log takes 64 MiB by default, and then drops its oldest quarter", async () => {
  await docker(`run -d --name full ${BOX} sh -c`, flood(1, 70_000));
  expect(await docker("wait full")).toBe("0");
  expect(toRanges(await docker("logs full"))).toMatch(/^1[5-7]\d{3}-70000$/);
  const gone = /the beginning of the log is gone: 1\d{7} bytes/;
  expect((await user.attempt("logs full")).stderr).toMatch(gone);
  expect((await user.attempt("logs --tail 5 full")).stderr).toBe("");
  await docker("rm full");
});

test("run keeps as much, and says when the beginning is gone", async () => {
  await own(`run -d --name own --memory 160m ${BOX} sh -c`, flood(1, 4_000));
  expect(toRanges(await own("logs -f own"))).toBe("1-4000");
  expect(toRanges(await own("logs own"))).toBe("1-4000");
  await own(`run -d --name few --memory 160m --log-size 100k ${BOX} sh -c`, flood(1, 400));
  await own("wait few");
  // A deleted sandbox keeps only the end of its log.
  await own("rm -f own");
  for (const name of ["few", "own"]) {
    const { code, stderr } = await (await user.start(`logs ${name}`)).ended;
    expect([code, stderr]).toEqual([0, expect.stringContaining("beginning of the log is gone")]);
    expect((await (await user.start(`logs --tail 5 ${name}`)).ended).stderr).toBe("");
  }
  await own("rm -f few");
});

test("a fast writer loses no line when the daemon is killed", async () => {
  await docker(
    `run -d --name fast ${BOX} sh -c`,
    `${flood(1, 1)}; ${awaitFile("/1")}; ${flood(2, 20_000)}; exit 3`,
  );
  await awaitLine("fast", 1);
  await docker("exec fast sh -c >/1");
  await daemon.kill();
  await daemon.start();
  await user.follow(daemon);
  expect(await docker("wait fast")).toBe("3");
  expect(toRanges(await docker("logs fast"))).toBe("1-20000");
  await docker("rm fast");
});

/** Starts a writer of 2,000 lines with a port of the node, which works without the daemon. */
async function startWriter(options: string) {
  const script = `mkdir /data/cgi-bin; cd /data; printf '#!/bin/sh\\n>/go; echo' >cgi-bin/go; busybox chmod +x cgi-bin/go
httpd -p 8080; ${flood(1, 1)}; ${awaitFile("/go")}; ${flood(2, 50)}; >begun; ${flood(51, 2_000)}; >done; ${awaitFile("/end")}`;
  const id = (
    await own(`run -d -m 160m --log-size 8m -p 8080 ${options} ${BOX} sh -c`, script)
  ).trim();
  await waitFor("the first line", async () => (await own(`logs ${id}`)) !== "");
  const { ports } = await user.call("GET", `/sandboxes/${id}`);
  const { port } = (ports as Record<string, { port: number }>)["8080"]!;
  const has = async (path: string) =>
    (await exchange(port, `GET /${path} HTTP/1.0\r\n\r\n`)).includes(" 200 OK");
  return {
    has,
    async readLog() {
      await own(`exec ${id} sh -c >/end`);
      const log = await own(`logs -f ${id}`);
      await own(`rm -f ${id}`);
      return log;
    },
  };
}

test("while the daemon is down, only --log-blocking waits, and mode=non-blocking continues", async () => {
  const [blocking, usual] = [
    await startWriter("--log-blocking"),
    await startWriter("--name usual"),
  ];
  // No port of a container works without the daemon, so this one writes all the time.
  await docker(
    `run -d --name steady --log-opt mode=non-blocking ${BOX} sh -c`,
    `n=0; until [ -e /end ]; do ${flood("'$((n + 1))'", "'$((n += 500))'")}; sleep 1; done`,
  );
  await waitFor("the first line", async () => (await docker("logs --tail 1 steady")) !== "");
  await daemon.kill();
  await blocking.has("cgi-bin/go");
  await waitFor("the blocking writer", () => blocking.has("begun"));
  await usual.has("cgi-bin/go");
  await waitFor("the other writer's end", () => usual.has("done"));
  const isDone = await blocking.has("done");
  await daemon.start();
  await user.follow(daemon);
  await docker("exec steady sh -c >/end");
  expect(await docker("wait steady")).toBe("0");
  expect(isDone).toBe(false);
  expect(toRanges(await blocking.readLog())).toBe("1-2000");
  // The drop can begin and end within a line, which then has no number.
  expect(toRanges(await usual.readLog())).toMatch(/^1-.* 17\d\d-2000$/);
  expect(toRanges(await docker("logs steady"))).toMatch(/^1-\d+ .*\d+00$/);
  await docker("rm steady");
});

test("a large log counts for the quota, and is whole after a pause, a move and a start", async () => {
  const script = `[ -e /2 ] && exec ${flood(9_001, 9_002)}; ${awaitFile("/1")}; ${flood(1, 8_000)}; ${awaitFile("/2")}; ${flood(8_001, 9_000)}`;
  await docker(`run -d --name loud ${BOX} sh -c`, script);
  const measure = async () =>
    ((await user.call("GET", "/projects/acme/quota"))["used"] as { disk_bytes: number }).disk_bytes;
  const before = await measure();
  const following = docker("logs -f loud");
  await docker("exec loud sh -c >/1");
  await awaitLine("loud", 8_000);
  await waitFor("the quota's use", async () => (await measure()) > before + 7_900_000);

  await docker("pause loud");
  expect(toRanges(await docker("logs --tail 5000 loud"))).toBe("3001-8000");
  const since = new Date().toISOString();
  await addTemporaryMember(daemon);
  // The new node takes sandboxes once it is a healthy member.
  await expect
    .poll(() => cli(daemon, "sandbox move acme/loud b"), { timeout: scaled(40_000), interval: 500 })
    .toBeDefined();
  await docker("unpause loud");
  await docker("exec -d loud sh -c >/2");
  expect(toRanges(await following)).toBe("1-9000");
  await docker("start -a loud");
  expect(toRanges(await docker("logs loud"))).toBe("1-9002");
  expect(toRanges(await docker(`logs --since ${since} loud`))).toBe("8001-9002");
  expect(toRanges(await docker(`logs --until ${since} loud`))).toBe("1-8000");
  expect(await docker("logs --tail 0 loud")).toBe("");
});

/** What a real guest asks of the client that serves its folder. The test takes that client's place. */
import { once } from "node:events";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { type IncomingMessage, request as post } from "node:http";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { FolderLocks } from "../../src/client/folders/folder-locks.ts";
import { FolderServer } from "../../src/client/folders/folder-server.ts";
import {
  FuseRequest,
  OPCODE,
  REQUEST_BYTES,
  errnoError,
  toErrorResponse,
} from "../../src/client/folders/fuse-messages.ts";
import { createMessageSplitter } from "../../src/system/frame-splitter.ts";
import { BOX } from "../support/docker.ts";
import {
  RUN,
  daemon,
  makeFolder,
  own,
  sh,
  usePrivateNetwork,
  user,
} from "./setup/private-network.ts";

const FLUSH = 25;
let folder: string;
let close: () => Promise<void>;
let seen: number[];
/** Requests with this opcode fail, as on a disk that has just filled. */
let failing: number | undefined;
/** Writes get no response before another request follows them, so a program that waits for one hangs. */
let holdsWrites: boolean;

const count = (opcode: number) => seen.filter((other) => other === opcode).length;

async function serve(): Promise<void> {
  const server = new FolderServer({ source: folder });
  const locks = new FolderLocks(server, folder, false);
  const responses = post(`${daemon.url}/v1/sandboxes/dev/folder?path=/w`, {
    method: "POST",
    headers: { authorization: `Bearer ${user.token}`, "content-type": "application/octet-stream" },
  }).on("error", () => undefined);
  responses.flushHeaders();
  const [requests] = (await once(responses, "response")) as [IncomingMessage];
  expect(requests.statusCode).toBe(200);
  const [reader, waiting] = [createMessageSplitter(REQUEST_BYTES), [] as Buffer[]];
  const respondToAll = async () => {
    for await (const bytes of requests) {
      for (const message of reader.read(bytes as Buffer)) {
        const { opcode, unique } = new FuseRequest(message);
        seen.push(opcode);
        waiting.push(message);
        if (opcode === failing) {
          waiting.pop();
          responses.write(toErrorResponse(unique, errnoError("ENOSPC")));
        }
        if (holdsWrites && opcode === OPCODE.write) continue;
        for (const next of waiting.splice(0)) {
          const response = await locks.respond(next);
          if (response !== undefined)
            responses.write(Buffer.concat([server.takeNotices(), response]));
        }
      }
    }
  };
  const responding = respondToAll().catch(() => undefined);
  close = async () => {
    responses.destroy();
    await responding;
    await locks.release();
    server.close();
  };
}

usePrivateNetwork();
beforeAll(async () => {
  folder = makeFolder("checkout");
  await own(`${RUN} --name dev -v ${folder}:/w -w / ${BOX} sleep 3000`);
  const { stdout } = await execa("pgrep", ["-f", `sandbox mount .*${folder}`]);
  process.kill(Number(stdout), "SIGKILL");
  seen = [];
  await serve();
  await sh("dev", "mkdir /small; for n in $(seq 20); do echo $n >/small/$n; done");
});
beforeEach(() => {
  [seen, failing, holdsWrites] = [[], undefined, false];
});
afterAll(() => close());

test("a new file waits for the host when it is created and when it is closed, and not in between", async () => {
  holdsWrites = true;
  await sh("dev", "cp -r /small /w/copy");
  for (let n = 1; n <= 20; n++)
    expect(readFileSync(join(folder, `copy/${n}`), "utf8")).toBe(`${n}\n`);
  expect([count(OPCODE.create), count(OPCODE.write), count(FLUSH)]).toEqual([20, 20, 20]);
  expect(count(OPCODE.lookup)).toBeLessThan(10);
});

test("a program gets the error of a deferred write when it closes the file", async () => {
  failing = OPCODE.write;
  expect(await sh("dev", "cp /small/1 /w/full 2>&1 || cat /w/full")).toMatch(
    /^cp: error writing to '\/w\/full': No space left on device\n$/,
  );
});

test("a shell, which does not check its last close, gets the error of the write itself", async () => {
  failing = OPCODE.write;
  expect(await sh("dev", "echo lost 2>/dev/null >/w/redirected || echo failed")).toBe("failed\n");
});

test("a scan shows the host's inode numbers and times, reads no file, and lists the folder instead", async () => {
  const names = Array.from({ length: 400 }, (_, n) => `many/${n}`);
  mkdirSync(join(folder, "many"));
  for (const name of names) writeFileSync(join(folder, name), name);
  const toLine = (name: string) => {
    const { ino, size, uid, gid, mtimeMs, ctimeMs } = statSync(join(folder, name), {
      bigint: true,
    });
    return [ino, size, uid, gid, mtimeMs / 1_000n, ctimeMs / 1_000n].join(" ");
  };
  const shown = await sh("dev", `cd /w; stat -c '%i %s %u %g %Y %Z' ${names.join(" ")}`);
  expect(shown.trim().split("\n")).toEqual(names.map(toLine));
  expect(count(OPCODE.open) + count(OPCODE.read)).toBe(0);
  expect(count(OPCODE.lookup) + count(OPCODE.getattr)).toBeLessThan(names.length / 2);
});

/** Private networks and host folders with real guests on one node, as a project's user. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { MARK } from "../../src/daemon/runtime/agent/frames.ts";
import { BOX } from "../support/docker.ts";
import {
  RUN,
  makeFolder,
  own,
  refusal,
  sh,
  shows,
  startSite,
  usePrivateNetwork,
} from "./setup/private-network.ts";

usePrivateNetwork();

test("a sandbox serves a host folder to another sandbox, which writes into a second", async () => {
  const [from, to] = [makeFolder("src"), makeFolder("out")];
  // These bytes begin a new session with the agent, unless the daemon divides them.
  const content = Buffer.alloc(300_000, Buffer.concat([MARK, Buffer.alloc(9_001, "x")]));
  writeFileSync(join(from, "big"), content);
  await startSite(from);
  await own(
    `run --rm --cpus 1 -m 160m --network shop -v ${to}:/out -w /out ${BOX} sh -c`,
    "until wget -q www/big; do sleep 0.1; done",
  );
  expect(readFileSync(join(to, "big")).equals(content)).toBe(true);
  await shows("site", "mount -o remount,bind,rw /site; touch /site/new", "Read-only");
  expect(await refusal("network rm shop")).toContain("still has sandboxes: site");
});

test("a member with --name-server asks 127.0.0.11, and has its address on eth0", async () => {
  const options = "--name asking --network shop --name-server --link asking:self --dns 127.0.0.1";
  await own(`${RUN} ${options} ${BOX}`);
  const script = "ip -o -4 address show eth0; nslookup -type=a Self.shop; nslookup other; true";
  expect(await sh("asking", script)).toMatch(
    /inet (10\.99\.0\.\d+)\/24.*127\.0\.0\.11.*Address: \1\n.*SERVFAIL/s,
  );
});

/** Private networks and host folders with real guests on one node, as a project's user. */
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { MARK } from "../../src/runtime/agent/frames.ts";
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

test("root cannot undo what mounts hide or make read-only in a host folder or a volume", async () => {
  const folder = makeFolder("guarded");
  for (const name of [".git", "keys"]) mkdirSync(join(folder, name));
  const files = [".env", ".git/config", "keys/key", "settings"];
  for (const name of files) writeFileSync(join(folder, name), "mine");
  const names = readdirSync(folder);
  await own("volume create records --size 64MiB");
  const mounts = [
    `-v ${folder}:/w -v ${folder}:/again -v ${folder}/.git:/w/.git:ro`,
    `-v ${folder}/settings:/w/settings:ro -v /dev/null:/w/.env -v /dev/null:/w/new/absent`,
    "--tmpfs /w/keys -v records:/records:ro",
  ];
  const output = await own(
    `run --rm --cpus 1 -m 160m ${mounts.join(" ")} -w /w ${BOX} sh -c`,
    `exec 2>/dev/null
for path in .git settings .env .env keys; do umount $path || echo $path stays; done
cat .env keys/key; ls keys; cat .git/config
for path in ${files.join(" ")} /again/.git/config; do echo changed | tee $path >/dev/null; done
mv .git moved; rm -r .git keys settings .env; echo >free
disk=$(grep ' /records ' /proc/mounts | cut -d' ' -f1); blockdev --setrw $disk
mount -o remount,rw /records; mount -o remount,bind,rw /records; touch /records/new
dd if=/dev/zero of=$disk bs=4096 count=1 conv=fsync && echo written; true`,
  );
  expect(output).toBe("mine");
  for (const name of files) expect(readFileSync(join(folder, name), "utf8")).toBe("mine");
  expect(readdirSync(folder)).toEqual([...names, "free", "new"].sort());
  expect(await refusal(`run -v records:/data -v /dev/null:/data/.env ${BOX}`)).toContain(
    "cannot hide /data/.env in the volume records",
  );
});

test("a member with --name-server asks 127.0.0.11, and has its address on eth0", async () => {
  const options = "--name asking --network shop --name-server --link asking:self --dns 127.0.0.1";
  await own(`${RUN} ${options} ${BOX}`);
  const script = "ip -o -4 address show eth0; nslookup -type=a Self.shop; nslookup other; true";
  expect(await sh("asking", script)).toMatch(
    /inet (10\.99\.0\.\d+)\/24.*127\.0\.0\.11.*Address: \1\n.*SERVFAIL/s,
  );
});

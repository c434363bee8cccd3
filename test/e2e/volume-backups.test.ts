/** Backups of volumes and sandboxes, with real guests. */
import { expect, test } from "vitest";
import { fresh, toFile, useVolumeBackups } from "./setup/volume-backups.ts";
import { a, b, cli, run, sh, tryCli } from "./setup/volume-pair.ts";

useVolumeBackups();

const restore = () => tryCli(fresh, "restore", toFile("whole"), "--merge");
const runIn = async (id: string, line: string) =>
  (await tryCli(fresh, "sandbox", "exec", id, "--", "sh", "-c", line)).stdout;
const isCounting = (file: string) => `awk '$0 != NR { exit 1 } END { exit !NR }' /data/${file}`;
const READ = `${isCounting("one")} && ${isCounting("two")} && cat /data/note`;

test("a new node continues the sandboxes and the commit of a backup, and a merge replaces none", async () => {
  const volume = { name: "data", size_bytes: 32 * 1024 ** 2, labels: { team: "red" } };
  expect((await a.request("POST", "/v1/volumes", volume)).status).toBe(201);
  await run("writer", "data:/data");
  await sh("writer", "echo first > /data/note; echo disk > /own; echo memory > /dev/shm/own");
  await cli("volume", "snapshot", "create", "data", "monday");
  // Nothing is synced, and each number is in `one` before it is in `two`.
  await sh(
    "writer",
    `echo second > /data/note; cd /data; : > one; : > two
    (i=0; until [ -e /end ]; do i=$((i+1)); echo $i >> one; echo $i >> two; sleep 0.02; done) >/dev/null 2>&1 &
    until [ -s two ]; do sleep 0.1; done`,
  );
  await run("ended");
  await sh("ended", "echo kept > /own");
  await sh("ended", "echo committed > /dev/shm/own");
  await cli("tpl", "commit", "ended", "--name", "warm", "--wait");
  await cli("sandbox", "stop", "ended", "-t", "0");

  const plain = await tryCli(b, "backup", toFile("plain"), "--records-only");
  expect(plain.stdout).not.toContain("volumes");
  expect(plain.stderr).toContain("the backup has no volumes, and the cluster has 1");
  const whole = await tryCli(b, "backup", toFile("whole"));
  expect(whole, whole.stderr).toMatchObject({ code: 0 });
  expect(whole.stdout).toMatch(/\nvolumes: 1\nsandboxes: 2\n$/);
  expect(await a.get("/v1/sandboxes/writer")).toMatchObject({ status: "RUNNING" });

  const restored = await restore();
  expect(restored.stdout, restored.stderr).toContain("\nvolumes: 1\nsandboxes: 2\n");
  expect(await fresh.get("/v1/volumes/data")).toMatchObject({
    ...volume,
    snapshots: [{ name: "monday" }],
  });
  await fresh.kill();
  await fresh.start();
  expect(await fresh.get("/v1/sandboxes/writer")).toMatchObject({ status: "PAUSED" });
  expect(await tryCli(fresh, "sandbox", "resume", "writer")).toMatchObject({ code: 0 });
  expect(await runIn("writer", `: > /end; cat /own /dev/shm/own; ${READ}`)).toBe(
    "disk\nmemory\nsecond\n",
  );
  expect(await tryCli(fresh, "sandbox", "start", "ended")).toMatchObject({ code: 0 });
  expect(await runIn("ended", "cat /own; echo later > /own")).toBe("kept\n");
  const committed = await tryCli(fresh, "run", "-q", "--rm", "warm", "cat", "/dev/shm/own");
  expect(committed.stdout, committed.stderr).toBe("committed\n");

  // A merge replaces no sandbox, and gives no guest its memory back beside a changed volume.
  await tryCli(fresh, "sandbox", "delete", "writer");
  await tryCli(fresh, "volume", "snapshot", "rollback", "data", "monday");
  const { stderr } = await restore();
  expect(stderr).toContain("these sandboxes exist, and stay as they are: ended");
  expect(stderr).toContain("writer is stopped, because its volume data was not restored with it");
  expect(await runIn("ended", "cat /own")).toBe("later\n");
  expect(await tryCli(fresh, "sandbox", "start", "writer")).toMatchObject({ code: 0 });
  expect(await runIn("writer", "cat /own /data/note")).toBe("disk\nfirst\n");
});

/** `backup --volumes` with real guests. */
import { expect, test } from "vitest";
import { fresh, runWith, toFile, useVolumeBackups } from "./setup/volume-backups.ts";
import { a, b, cli, run, sh, tryCli } from "./setup/volume-pair.ts";

useVolumeBackups();

test("another node backs up a volume while a guest writes it, and a new node restores it", async () => {
  const volume = { name: "data", size_bytes: 32 * 1024 ** 2, labels: { team: "red" } };
  expect((await a.request("POST", "/v1/volumes", volume)).status).toBe(201);
  await run("writer", "data:/data");
  await sh("writer", "echo first > /data/note");
  await cli("volume", "snapshot", "create", "data", "monday");
  // Nothing is synced, and each number is in `one` before it is in `two`.
  await sh(
    "writer",
    `echo second > /data/note; cd /data; : > one; : > two
    (i=0; while :; do i=$((i+1)); echo $i >> one; echo $i >> two; sleep 0.02; done) >/dev/null 2>&1 &
    until [ -s two ]; do sleep 0.1; done`,
  );

  const plain = await tryCli(b, "backup", toFile("plain"));
  expect(plain.stdout).not.toContain("volumes");
  expect(plain.stderr).toContain("the cluster has 1: `backup --volumes` includes them");
  const whole = await tryCli(b, "backup", toFile("whole"), "--volumes");
  expect(whole, whole.stderr).toMatchObject({ code: 0 });
  expect(whole.stdout).toMatch(/\nvolumes: 1\n$/);
  expect(await a.get("/v1/sandboxes/writer")).toMatchObject({ status: "RUNNING" });

  const restored = await tryCli(fresh, "restore", toFile("whole"), "--merge", "--detach");
  expect(restored.stdout, restored.stderr).toContain("\nvolumes: 1\n");
  expect(await fresh.get("/v1/volumes/data")).toMatchObject({
    ...volume,
    snapshots: [{ name: "monday" }],
  });
  const isCounting = (file: string) => `awk '$0 != NR { exit 1 } END { exit !NR }' /data/${file}`;
  const script = `${isCounting("one")} && ${isCounting("two")} && cat /data/note`;
  expect(await runWith(fresh, "data", script)).toContain("second");
  await tryCli(fresh, "volume", "snapshot", "rollback", "data", "monday");
  expect(await runWith(fresh, "data", "cat /data/note")).toContain("first");
});

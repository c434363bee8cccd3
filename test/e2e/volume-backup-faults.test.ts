/** What backups say and keep when volumes, nodes, files or keys are missing or damaged. */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { BACKUP_SUM, END, HEADER } from "../../src/daemon/control/backups/format.ts";
import { member, withEnd } from "../../src/daemon/control/bundles/write.ts";
import { HEADER as HEADER_VALUE } from "../support/backup.ts";
import { type Row, TestDaemon, waitFor } from "../support/daemon.ts";
import { cli } from "../support/web-cluster.ts";
import { fresh, runWith, toFile, useVolumeBackups } from "./setup/volume-backups.ts";
import { a, b, tryCli } from "./setup/volume-pair.ts";

useVolumeBackups();

const MIB = 1024 ** 2;
const restore = (name: string, daemon = fresh) =>
  tryCli(daemon, "restore", toFile(name), "--merge", "--detach");
const createToken = async (daemon: TestDaemon) =>
  (JSON.parse(await cli(daemon, "token create --role admin --json")) as Row)["token"];
/** Returns the API's refusal of a backup with its defaults. */
async function requestBackup(daemon: TestDaemon, token: unknown): Promise<string> {
  const headers = { authorization: `Bearer ${String(token)}` };
  const response = await daemon.fetch(daemon.url, "/v1/backup", { method: "POST", headers });
  expect(response.status).toBe(409);
  const { detail, hint } = (await response.json()) as Row;
  return `${String(detail)} ${String(hint)}`;
}
const listFiles = ({ dataDir }: TestDaemon) => readdirSync(join(dataDir, "volumes")).sort();
const listNames = async (daemon: TestDaemon) =>
  (JSON.parse(await cli(daemon, "volume list --json")) as { items: Row[] }).items.map(
    ({ name }) => name,
  );

test("backups and restores name what is damaged or missing, and change nothing that exists", async () => {
  await cli(a, "project create acme");
  const created = await cli(a, "token create --role write --project acme --json");
  const token = String((JSON.parse(created) as Row)["token"]);
  const made = await fetch(`${b.url}/v1/volumes`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: JSON.stringify({ name: "a.b", size_bytes: 32 * MIB, copies: 2 }),
  });
  expect(made.status).toBe(201);
  await cli(a, "project update acme --max-disk 16m");
  await cli(a, "volume create notes --size 16MiB");
  await runWith(a, "notes", "head -c 3000000 /dev/urandom > /data/large; echo old > /data/note");
  const before = [a, b].map(listFiles);
  await cli(a, `backup ${toFile("whole")} --volumes`);
  await expect.poll(() => [a, b].map(listFiles)).toEqual(before);

  const bytes = readFileSync(toFile("whole"));
  writeFileSync(toFile("cut"), bytes.subarray(0, -2_000));
  bytes[bytes.length - MIB]! ^= 1;
  writeFileSync(toFile("changed"), bytes);
  for (const name of ["cut", "changed"])
    expect((await restore(name)).stderr).toContain("the file is damaged or not a backup");
  expect(listFiles(fresh)).toEqual([]);

  expect((await restore("whole")).stdout).toContain("volumes: 2\n");
  expect(await cli(fresh, "volume info acme/a.b")).toMatch(/^project: acme$/m);
  expect(await cli(fresh, "project quota acme")).toMatch(/max-disk +16\.0 MiB +32\.0 MiB/);

  // A restore changes no volume that exists, and brings back a deleted one.
  await runWith(fresh, "notes", "echo new > /data/note");
  expect((await restore("whole")).stderr).toContain("keep their present files: acme/a.b, notes");
  await fresh.kill();
  await fresh.start();
  expect(await runWith(fresh, "notes", "cat /data/note")).toContain("new");

  await cli(a, "volume delete acme/a.b");
  expect((await restore("whole", a)).stdout).toContain("volumes: 1\n");
  await cli(a, "volume copies acme/a.b 2");
  await cli(a, "volume delete acme/a.b");

  // A node that cannot take the volumes names them, and restores the rest.
  const plain = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  onTestFinished(() => plain.remove());
  await plain.start();
  const { code: plainCode, stdout: plainOut, stderr: plainErrors } = await restore("whole", plain);
  expect(plainOut).toMatch(/^volume acme\/a\.b +.*\n^volume notes /m);
  expect(plainErrors).toContain("2 of its volumes could not be created");
  expect(plainCode).toBe(1);
  expect(await cli(plain, "project list")).toContain("acme");

  // A volume that is too large for the format or names missing layers is refused.
  const volume = { name: "huge", size_bytes: 16 * MIB, created_at: "" };
  const layer = { digest: `sha256:${"0".repeat(64)}`, size_bytes: 2 ** 50, stored_bytes: 0 };
  for (const [layers, where] of [
    [[layer], "layers.0.size_bytes"],
    [[], "images"],
  ] as const) {
    async function* members() {
      const documents = {
        [HEADER]: { ...HEADER_VALUE, version: 2, has_volumes: true },
        "volume.json": { node_id: "a", volume, layers, images: [[0]] },
        [END]: { missing: [] },
      };
      for (const [name, value] of Object.entries(documents))
        yield* member(name, Buffer.from(JSON.stringify(value)));
    }
    writeFileSync(toFile("huge"), await buffer(withEnd(members(), BACKUP_SUM)));
    expect((await restore("huge")).stderr).toContain(`volume.json is invalid at "${where}"`);
  }
  expect(await listNames(fresh)).toEqual(["a.b", "notes"]);

  // Backup names the key of secrets, and doctor repairs or reports its missing file.
  writeFileSync(toFile("value"), "12345678");
  await cli(fresh, `secret create key --host a.test --file ${toFile("value")}`);
  const keys = join(fresh.dataDir, "secret-keys");
  const [keyId] = readdirSync(keys);
  const refused = await tryCli(fresh, "backup", toFile("plain"));
  expect(refused.stderr).toMatch(
    new RegExp(`missing: secret-keys/${keyId}[^]*--without-secret-keys`),
  );
  expect([refused.code, existsSync(toFile("plain"))]).toEqual([3, false]);
  expect(await requestBackup(fresh, await createToken(fresh))).toMatch(
    /would lack secret-keys.*Missing: secret-keys/,
  );
  await cli(fresh, `backup ${toFile("plain")} --without-secret-keys`);
  const { stdout: report, stderr: advice } = await tryCli(
    fresh,
    "backup",
    toFile("plain"),
    "--records-only",
    "--json",
  );
  expect(JSON.parse(report)).toMatchObject({
    left_out: { key_files: [`secret-keys/${keyId}`], volumes: 2 },
  });
  expect(advice).toContain(`keep a copy of secret-keys/${keyId}`);
  const readFinding = async () =>
    /^.*key of secrets.*$/m.exec((await tryCli(fresh, "doctor")).stdout)?.[0];
  expect(await readFinding()).toMatch(/^ok/);
  rmSync(keys, { recursive: true });
  expect(await readFinding()).toMatch(/^warn .* written again/);
  expect(readdirSync(keys)).toEqual([keyId]);
  await fresh.kill();
  rmSync(keys, { recursive: true });
  await fresh.start();
  expect(await readFinding()).toMatch(`no node has secret-keys/${keyId}, so 1 of the secrets`);
  expect((await tryCli(fresh, "doctor")).code).toBe(1);

  // A backup names each volume and sandbox that is damaged or whose node is down, and has the others.
  await cli(a, "volume create sound --size 16MiB");
  await cli(b, "volume create remote --size 16MiB");
  await cli(a, "tpl redo web --node b --wait");
  await cli(b, "sandbox run web --id far --node b");
  await waitFor("the inventory", async () =>
    (await tryCli(a, "backup", toFile("plain"), "--records-only")).stderr.includes(
      "the cluster has 3",
    ),
  );
  const dir = join(a.dataDir, "volumes/notes.ext4.layers");
  const [largest = ""] = readdirSync(dir)
    .filter((name) => name.endsWith(".layer"))
    .map((name) => join(dir, name))
    .filter((path) => readFileSync(path).length > 3_000_000);
  const file = await open(largest, "r+");
  await file.write("damage", 2_900_000).finally(() => file.close());
  const adminToken = await createToken(a);
  await b.kill();

  const earlier = readFileSync(toFile("whole"));
  const { code, stdout, stderr } = await tryCli(a, "backup", toFile("whole"));
  expect(code, stderr).toBe(3);
  expect(stdout).toContain("volumes: 1\n");
  expect(stderr).toMatch(/missing: volume notes of \S+: chunk \d+ .* is damaged/);
  expect(stderr).toContain("missing: volume remote of b: its node does not respond");
  expect(stderr).toMatch(/missing: sandbox far of b: .*does not respond[^]*--allow-incomplete/);
  expect(await requestBackup(a, adminToken)).toMatch(
    /would lack volume remote of b.*sandbox far of b.*X-Backup-Accept-Missing: all/,
  );
  expect(readFileSync(toFile("whole")).equals(earlier)).toBe(true);
  expect(existsSync(toFile("whole.incomplete"))).toBe(true);
  expect((await restore("whole.incomplete")).stderr).toContain("lacks the volume remote of b");
  expect(await listNames(fresh)).toEqual(["a.b", "notes", "sound"]);
  await cli(a, `backup ${toFile("whole")} --allow-incomplete`);
  expect(readFileSync(toFile("whole")).equals(earlier)).toBe(false);
});

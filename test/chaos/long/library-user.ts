/** A program that runs, forks, pauses and snapshots sandboxes with the library. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { Client, type Sandbox } from "../../../src/client/library/index.ts";
import type { User, UserDeps } from "./user.ts";

export async function runScript(sandbox: Sandbox, script: string): Promise<string> {
  const { exitCode, stdout, stderr } = await sandbox.exec(script);
  assert.equal(exitCode, 0, `${script} in ${sandbox.id}: ${stderr}`);
  return stdout;
}

export function createLibraryUser({ url, token, images, dice }: UserDeps): User {
  const client = new Client({ server: url, token });
  const expectWord = async (sandbox: Sandbox, word: string) =>
    assert.equal(await runScript(sandbox, "cat /dev/shm/word /word"), `${word}\n${word}\n`);
  const writeWord = (sandbox: Sandbox, word: string) =>
    runScript(sandbox, `echo ${word} | tee /dev/shm/word >/word`);

  const steps: [Step, ...Step[]] = [
    async function fork(sandbox, id) {
      const [copy] = await sandbox.fork();
      await writeWord(sandbox, "changed");
      await expectWord(copy, id);
    },
    async function pause(sandbox, id) {
      await sandbox.pause();
      await sandbox.resume();
      await expectWord(sandbox, id);
    },
    async function rollBack(sandbox, id) {
      const snapshot = await sandbox.snapshot();
      await writeWord(sandbox, "changed");
      await sandbox.rollback(snapshot);
      await expectWord(sandbox, id);
    },
    async function serve(sandbox, id) {
      await runScript(sandbox, "httpd -p 8000 -h /");
      const port = await sandbox.forwardPort(8_000);
      try {
        assert.equal(await (await fetch(`${port.url}/word`)).text(), `${id}\n`);
      } finally {
        port.close();
      }
    },
  ];

  return {
    async work(id, signal) {
      // An earlier image may have been dropped since, or have lost its holders.
      const earlier = dice.below(4) === 0 ? dice.pick(images.pushed) : undefined;
      const image = earlier ?? (await images.push());
      const options = { idle: true, labels: { task: id }, timeout_s: 1_800, signal };
      const sandbox = await client.run(image.reference, options);
      await runScript(sandbox, image.check);
      const bytes = randomBytes(256 * 1_024);
      await sandbox.files.write("/upload", bytes);
      await writeWord(sandbox, id);
      await dice.pick(steps)(sandbox, id);
      assert.ok(bytes.equals(await sandbox.files.read("/upload")), "the upload has changed");
    },
    async cleanUp() {
      for (const { sandbox_id: id } of await client.listSandboxes())
        await client.call("DELETE /v1/sandboxes/{id}", { params: { id } });
      for (const { snapshot_id } of await client.listSnapshots())
        await (await client.getSnapshot(snapshot_id)).delete();
    },
  };
}

type Step = (sandbox: Sandbox, id: string) => Promise<void>;

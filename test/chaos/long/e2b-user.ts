/** An agent that uses E2B's SDK, and now and then builds its template again from a new image. */
import { evaluateSdk } from "../../support/e2b-sdk.ts";
import type { Image } from "./images.ts";
import type { User, UserDeps } from "./user.ts";

const TASKS_PER_BUILD = 12;

const BUILD = `
const template = sdk.Template().fromImage(image.reference).runCmd("echo built >~/built");
await sdk.Template.build(template, "agent", { cpuCount: 1, memoryMB: 128, minFreeDiskMb: 64 });`;

const TASK = `
const { default: assert } = await import("node:assert/strict");
let sandbox = await sdk.Sandbox.create("agent", { timeoutMs: 600_000, metadata: { task: id } });
await sandbox.commands.run(image.check);
await sandbox.files.write("/tmp/word", id);
const counter = await sandbox.commands.run("seq 2000; sleep 600", { background: true, timeoutMs: 0 });
if (pauses) {
  await counter.disconnect();
  await sandbox.pause();
  sandbox = await sdk.Sandbox.connect(sandbox.sandboxId);
}
assert.equal((await sandbox.commands.run("cat ~/built /tmp/word")).stdout, "built\\n" + id);
if (abandons) await sandbox.setTimeout(5_000);
else await sandbox.kill();`;

const KILL_ALL = `
const paginator = sdk.Sandbox.list({ query: { metadata: { task: id } } });
while (paginator.hasNext)
  for (const { sandboxId } of await paginator.nextItems()) await sdk.Sandbox.kill(sandboxId);`;

export function createE2bUser({ url, token, images, dice }: UserDeps): User {
  const env = { E2B_API_KEY: token, E2B_API_URL: `${url}/e2b`, E2B_SANDBOX_URL: url };
  const evaluate = (values: object, script: string) =>
    evaluateSdk(`const { ${Object.keys(values).join()} } = ${JSON.stringify(values)}; ${script}`, {
      env,
    });
  /** The image of the template, unless the last build has failed. */
  let image: Image | undefined;
  let taskCount = 0;
  let hasEnded = false;

  return {
    async work(id) {
      hasEnded = false;
      if (taskCount++ % TASKS_PER_BUILD === 0) image = undefined;
      if (image === undefined) {
        const next = await images.push(4);
        await evaluate({ image: next }, BUILD);
        image = next;
      }
      const [pauses, abandons] = [dice.below(2) === 0, dice.below(3) === 0];
      await evaluate({ id, image, pauses, abandons }, TASK);
      hasEnded = true;
    },
    async cleanUp(id) {
      if (!hasEnded) await evaluate({ id }, KILL_ALL);
    },
  };
}

/** Full disks drop a pulled image, which must then still start, and must take nothing else away. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import type { TemplateInfo } from "../../../src/domain/index.ts";
import { startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";
import { awaitAgreement } from "../finding.ts";
import { NODES } from "../model.ts";
import type { Operation } from "../operation.ts";
import { deleteSandbox } from "./sandboxes.ts";
import { hasRoomForSandbox, runSandbox } from "./starts.ts";
import { hasRoom, planConversion, writeImage } from "./template-builds.ts";
import { deleteTemplate } from "./templates.ts";

/** Within the guests' reserve, where a node drops even a small image. */
const FREE_MIB = 40;

/** Serves the image of an OCI layout. @returns the image's reference */
async function publish({ host, blobs, manifests }: FakeRegistry, dir: string): Promise<string> {
  for (const name of await readdir(join(dir, "blobs/sha256")))
    blobs.set(`sha256:${name}`, await readFile(join(dir, "blobs/sha256", name)));
  const index = JSON.parse(await readFile(join(dir, "index.json"), "utf8")) as {
    manifests: [{ digest: string; mediaType: string }];
  };
  const [{ digest, mediaType: type }] = index.manifests;
  for (const name of ["latest", digest]) manifests.set(name, { bytes: blobs.get(digest)!, type });
  return `${host}/model:latest`;
}

const dropImage: Operation = {
  name: "pull an image, have it dropped, and run it",
  weight: 4,
  routes: [],
  plan(context) {
    const { model, node, newKey: key } = context;
    if (!hasRoom(model)) return undefined;
    return {
      detail: key,
      async run(runner) {
        const { cluster } = runner;
        while (!hasRoomForSandbox(runner.model))
          await runner.perform(deleteSandbox, Object.keys(runner.model.sandboxes)[0]);
        const registry = await startFakeRegistry();
        try {
          await cluster.limits.makeRoom();
          await writeImage(cluster, key);
          const pull = planConversion(context, () =>
            publish(registry, join(cluster.imagesDir, key)),
          );
          const id = await pull.send(cluster.api(node, pull.caller), cluster);
          pull.apply(runner.model, id);
          await awaitAgreement("dropped image", async () => {
            for (const one of NODES) cluster.limits.shrink(one, FREE_MIB);
            const template = await cluster.api(node).get<TemplateInfo>("/v1/templates/{id}", id);
            return template.image_state === "dropped" ? [] : [JSON.stringify(template)];
          });
          await cluster.limits.makeRoom();
          // Only a start brings the copies back, and the project's quota may refuse that start.
          const { copies } = runner.model.sources[key]!;
          runner.model.sources[key]!.copies = 0;
          await runner.attempt(runSandbox, key);
          const started = Object.values(runner.model.sandboxes).filter((one) => one.source === key);
          if (started.length > 0) runner.model.sources[key]!.copies = copies;
          await runner.check();
          // The model cannot predict later drops, so the image does not stay.
          for (const sandbox of started) await runner.perform(deleteSandbox, sandbox.key);
          await runner.perform(deleteTemplate, key);
        } finally {
          await registry.stop();
        }
      },
    };
  },
};

export const DROPPED_IMAGE_OPERATIONS = [dropImage];

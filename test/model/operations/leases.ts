/** Temporary guests of stopped sandboxes. */
import { PassThrough } from "node:stream";
import { checkContents } from "../guests.ts";
import {
  exceedsQuota,
  findVolumeUser,
  isSharing,
  reachesVolume,
  type Model,
  type Sandbox,
} from "../model.ts";
import { chooseObject, type Operation } from "../operation.ts";
import { needs } from "../space.ts";

function mayBoot(sandbox: Sandbox, model: Model): boolean {
  const { status, project, memoryMib, volume } = sandbox;
  if (status !== "STOPPED" || exceedsQuota(model, project, memoryMib)) return false;
  if (isSharing(sandbox)) return reachesVolume(model, sandbox);
  return volume === undefined || (volume in model.volumes && !findVolumeUser(model, volume));
}

const lease: Operation = {
  name: "read in a leased guest",
  weight: 8,
  routes: ["POST /v1/sandboxes/{id}/lease"],
  plan(context) {
    const { model, route, node } = context;
    const sandbox = chooseObject(
      context,
      Object.values(model.sandboxes).filter((one) => mayBoot(one, model)),
    );
    if (sandbox === undefined) return undefined;
    const need = needs.start(sandbox, model);
    return {
      subject: sandbox.key,
      need,
      async run(runner) {
        const api = runner.cluster.api(node, sandbox.project);
        const { body, response } = await runner.withRoom(need, async () => {
          const body = new PassThrough();
          // The request's head leaves with the first byte.
          body.write("\n");
          const parts = { params: [sandbox.id], body, type: "application/octet-stream" };
          return { body, response: await api.open(route, parts) };
        });
        await checkContents(api, sandbox, model).finally(() => body.end());
        await response.text();
        const volume = model.volumes[sandbox.volume ?? ""];
        if (volume !== undefined && !isSharing(sandbox)) volume.node = sandbox.node;
      },
    };
  },
};

export const LEASE_OPERATIONS = [lease];

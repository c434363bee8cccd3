/** Starts the small guest that has a volume's disk while no sandbox has that disk. */
import {
  type CallContext,
  type SandboxInfo,
  type TemplateService,
  findMinMemoryMib,
  splitName,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SandboxStarts } from "./starts.ts";

const ACTOR = "volume-server";

export interface VolumeGuestDeps extends NodeDeps<"random" | "nodes"> {
  readonly templates: Pick<TemplateService, "ensureEmptyImage">;
  readonly starts: Pick<SandboxStarts, "create">;
}

/** The guest counts in the quota of the volume's project. @throws AppError as `SandboxService.run` */
export async function startVolumeGuest(
  { templates, random, nodes, starts }: VolumeGuestDeps,
  key: string,
): Promise<SandboxInfo> {
  const { name, project } = splitName(key);
  const context: CallContext = {
    requestId: random.uuid(),
    actor: ACTOR,
    caller: { actor: ACTOR, role: "write", project },
  };
  const template_id = await templates.ensureEmptyImage(context);
  // The template may have been built for another guest kernel.
  const memory = `${findMinMemoryMib([nodes.get(nodes.self) ?? {}])}Mi`;
  return starts.create(
    { template_id, memory, purpose: "volume", mounts: [{ name, path: "/volume" }] },
    context,
  );
}

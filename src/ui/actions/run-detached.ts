/** Sends the requests of `run --detach`: for the image, the volumes, the sandbox and its command. */
import {
  type ApiRequest,
  AppError,
  type DetachedRun,
  type ImageTemplate,
  type RunSandboxRequest,
  SHELL_COMMAND,
  type SandboxInfo,
  type VolumeInfo,
  createMissingVolumes,
  invalidField,
  isAppError,
  toContainerRequest,
} from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";
import { findTemplate, unlessRefused } from "../models/lookups.ts";

/** Browsers and proxies give up on a request that takes much longer. */
const CONVERSION = { waitMs: 45_000, pollMs: 250, registryWaitS: 10 } as const;

export const isTemplateId = (text: string): boolean => /^(tpl|snap)-[0-9a-f]+$/.test(text);

async function awaitConversion({ services, clock }: Visitor, jobId: string): Promise<void> {
  for (const end = clock.monotonic() + CONVERSION.waitMs; ; await clock.sleep(CONVERSION.pollMs)) {
    const { status, progress, error_message, waiting_for, registry_wait, note } =
      services.jobs.get(jobId);
    if (status === "READY") return;
    if (status === "FAILED") throw new AppError("image_refused", error_message);
    if (clock.monotonic() < end) continue;
    const state = (waiting_for ?? registry_wait) === undefined ? `${Math.round(progress)} %` : note;
    throw new AppError(
      "template_has_no_ready_replica",
      `the image is still being converted (${state})`,
      { meta: { hint: "send this form again to go on waiting" } },
    );
  }
}

async function findTarget(visitor: Visitor, body: RunSandboxRequest, isImage: boolean) {
  const { services } = visitor;
  const { template_id: typed, platform, cpus, memory } = body;
  if (!isImage) {
    const snapshot = unlessRefused(() => services.snapshots.get(typed));
    const id = findTemplate(services, typed)?.template_id ?? snapshot?.snapshot_id;
    return { templateId: id ?? typed };
  }
  const image = await visitor
    .call<ImageTemplate>(
      { route: "POST /v1/images/template", body: { image: typed, platform, cpus, memory } },
      { headers: { prefer: `wait=${CONVERSION.registryWaitS}` } },
    )
    .catch((error: unknown) => {
      if (!isAppError(error) || error.meta.errors?.some(({ pointer }) => pointer !== "/image"))
        throw error;
      throw invalidField("/template_id", `is no template, and as an image: ${error.message}`);
    });
  if (image.job_id !== undefined) await awaitConversion(visitor, image.job_id);
  return { templateId: image.template_id, image };
}

/** @throws AppError of the API; the sandbox is then deleted, if its command could not be started */
export async function runDetached(
  visitor: Visitor,
  request: ApiRequest,
  { command: args, isImage }: DetachedRun,
): Promise<SandboxInfo> {
  const typed = request.body as RunSandboxRequest;
  // An open input keeps an image whose command is a shell from ending at once.
  const stdin = (isImage && args.length === 0) || undefined;
  const { main, ...fields } = toContainerRequest(await findTarget(visitor, typed, isImage), {
    args,
    defaultCommand: stdin && SHELL_COMMAND,
    publishesAll: isImage,
    cpus: typed.cpus,
    memory: typed.memory,
  });
  const body = {
    ...typed,
    idle: args.length > 0 || undefined,
    mounts: typed.mounts?.map((mount) => ({ ...mount, create: {} })),
    ...fields,
  };
  await createMissingVolumes(body, {
    get: (name) => visitor.call<VolumeInfo>({ route: "GET /v1/volumes/{name}", params: { name } }),
    create: (body) => visitor.call<VolumeInfo>({ route: "POST /v1/volumes", body }),
  });
  const sandbox = await visitor.call<SandboxInfo>({ ...request, body });
  if (main === undefined) return sandbox;
  const params = { id: sandbox.sandbox_id };
  try {
    const output = await visitor.send({
      route: "POST /v1/sandboxes/{id}/processes",
      params,
      body: { command: main.command, main: true, stdin },
    });
    await output.body?.cancel();
    return sandbox;
  } catch (error) {
    // A sandbox whose command never ran has nothing to keep, and would hold on to its name.
    await visitor.call({ route: "DELETE /v1/sandboxes/{id}", params }).catch(() => undefined);
    throw error;
  }
}

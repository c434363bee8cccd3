/** Starts a sandbox of an image, as `run -d` does. */
import {
  AppError,
  type CallContext,
  type RunSandboxRequest,
  type SandboxInfo,
  isAppError,
  isPrompt,
} from "../../domain/index.ts";
import { toContainerRequest } from "../../domain/core.ts";
import type { Ui } from "./context.ts";

/** Browsers and proxies give up on a request that takes much longer. */
const CONVERSION = { waitMs: 45_000, pollMs: 250, registryWaitMs: 10_000 } as const;

async function awaitConversion({ services, clock }: Ui, jobId: string): Promise<void> {
  for (const end = clock.monotonic() + CONVERSION.waitMs; ; await clock.sleep(CONVERSION.pollMs)) {
    const { status, progress, error_message, waiting_for, registry_wait, note } =
      services.jobs.get(jobId);
    if (status === "READY") return;
    if (status === "FAILED") throw new AppError("image_refused", error_message);
    if (clock.monotonic() < end) continue;
    const state = (waiting_for ?? registry_wait) === undefined ? `${Math.round(progress)} %` : note;
    throw new AppError(
      "template_has_no_ready_replica",
      `the image is still being converted (${state}): send this form again to go on waiting`,
    );
  }
}

/** @param request its `template_id` is the image's reference */
export async function runImage(
  ui: Ui,
  request: RunSandboxRequest,
  context: CallContext,
): Promise<SandboxInfo> {
  const { templates, sandboxes } = ui.services;
  const { template_id: reference, platform, cpus, memory } = request;
  const image = await templates
    .ensureForImage(
      { image: reference, platform, cpus: cpus?.toString(), memory },
      { ...context, maxWaitMs: CONVERSION.registryWaitMs },
      context.signal,
    )
    .catch((error: unknown) => {
      if (!isAppError(error)) throw error;
      const detail = `is no template, and as an image: ${error.message}`;
      throw new AppError("invalid_request", `${reference} ${detail}`, {
        meta: { errors: [{ pointer: "/template_id", detail }] },
      });
    });
  if (image.job_id !== undefined) await awaitConversion(ui, image.job_id);
  const { main, ...fields } = toContainerRequest(
    { templateId: image.template_id, image },
    { cpus, memory, args: request.main?.command, publishesAll: true },
  );
  // A shell without input would end at once. The visitor opens a terminal instead.
  const isShell = main !== undefined && isPrompt(main.command);
  return sandboxes.run({ ...request, ...fields, main: isShell ? undefined : main }, context);
}

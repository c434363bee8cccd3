/** Reads CubeAPI's requests that may change a sandbox's timeout. */
import { z } from "zod";
import { AppError, sandboxTimeoutS } from "../../../domain/index.ts";
import { readE2bBody } from "../e2b/body.ts";
import type { AppContext } from "../kit/ports.ts";
import { idleTimeoutSchema } from "./create-request.ts";

/** Idle seconds; null for no timeout; undefined keeps the sandbox's timeout. */
export type WantedTimeout = number | null | undefined;

export async function readTimeout(c: AppContext): Promise<number | null> {
  return (await readE2bBody(c, z.object({ timeout: idleTimeoutSchema }))).timeout;
}

/** A duration of 0 only restarts the idle time, as does none. */
export async function readRefresh(c: AppContext): Promise<WantedTimeout> {
  const { duration } = await readE2bBody(c, z.object({ duration: sandboxTimeoutS.optional() }));
  return duration === 0 ? undefined : duration;
}

export async function readResume(c: AppContext): Promise<WantedTimeout> {
  return (await readE2bBody(c, z.object({ timeout: idleTimeoutSchema.optional() }))).timeout;
}

export const alreadyRunningError = (sandboxId: string): AppError =>
  new AppError("wrong_status", `sandbox ${sandboxId} is already running`);

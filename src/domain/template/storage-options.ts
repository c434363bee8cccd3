/** The options of a template that say where it is stored, and for how long. */
import type { GuestSpec } from "../guest/driver/runtime-driver.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { toGuestSpec } from "./create-request.ts";

export type StorageOptions = Pick<TemplateRecord, "on_demand" | "copies" | "expire_after_s">;

/** Copies the options that are set from a stored request or a record. */
export const storageOptions = ({ on_demand, copies, expire_after_s }: StorageOptions = {}) => ({
  ...(on_demand === true ? { on_demand, copies } : {}),
  ...(expire_after_s === undefined ? {} : { expire_after_s }),
});

/** Reports whether the template needs no boot and no memory file of its own. */
export function startsFromBase({
  on_demand,
  request,
}: Pick<TemplateRecord, "on_demand" | "request">): boolean {
  return on_demand === true && !needsOwnBoot(toGuestSpec(request));
}

/**
 * Reports whether the template has a readiness probe, a start command or a ready command. Its guest
 * is then booted and saved once, so that each sandbox starts with that work done.
 */
export const needsOwnBoot = ({ probe, start }: Pick<GuestSpec, "probe" | "start">): boolean =>
  probe !== undefined || start?.command !== undefined || start?.ready !== undefined;

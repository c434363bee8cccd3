/**
 * A template's request keeps the fields that nothing reads, because CubeSandbox's requests have
 * many. This finds those among them that ask for a restriction.
 */
import type { FieldProblem } from "../base/errors.ts";
import { networkConfigSchema } from "../base/network-schema.ts";
import { guestOptionsSchema } from "../guest/agent/guest-options.ts";
import { sandboxLimitsSchema } from "../guest/resources/sandbox-limits.ts";
import type { SandboxRequest } from "../records/request-schema.ts";

const NO_EFFECT = "has no effect in a template: leave it out";

/** CubeSandbox's settings that restrict nothing while they are false or empty. */
const OFF_BY_DEFAULT = ["readonly_rootfs", "no_new_privs", "capabilities"];
/** A guest shares no kernel with its host, so `privileged` has nothing to protect. */
const SECURITY_FIELDS = ["user", "privileged"];

const isOff = (value: unknown): boolean =>
  typeof value === "object" && value !== null ? Object.values(value).every(isOff) : !value;

const otherFieldProblems = (given: object = {}, known: readonly string[], parent: string) =>
  Object.entries(given)
    .filter(([name, value]) => !known.includes(name) && (value ?? null) !== null)
    .filter(([name, value]) => !(OFF_BY_DEFAULT.includes(name) && isOff(value)))
    .map(([name]) => ({ pointer: `${parent}/${name}`, detail: NO_EFFECT }));

export const securityProblems = (context: object | undefined, parent: string): FieldProblem[] =>
  otherFieldProblems(context, SECURITY_FIELDS, `${parent}/security_context`);

export const ignoredSettingProblems = (request: SandboxRequest): FieldProblem[] => [
  ...["network", ...networkConfigSchema.keyof().options]
    .filter((name) => name in request)
    .map((name) => ({
      pointer: `/${name}`,
      detail: "has no effect in a template: put network rules into cube_network_config",
    })),
  ...otherFieldProblems(request.limits, sandboxLimitsSchema.keyof().options, "/limits"),
  ...otherFieldProblems(request.guest, guestOptionsSchema.keyof().options, "/guest"),
  ...(request.containers ?? []).flatMap((container, index) => [
    ...securityProblems(container?.security_context, `/containers/${index}`),
    ...otherFieldProblems(container?.r_limit, ["no_file"], `/containers/${index}/r_limit`),
  ]),
];

/** The reason for the end of a sandbox. */
import { z } from "zod";

/**
 * `exited`: its command exited, with `exit_code` or by `signal`. `out_of_memory`: the guest's
 * kernel killed the command for lack of memory, or its node lacked memory for it.
 * `powered_off`: a program in it switched it off.
 * `timed_out`: its timeout expired. `killed`: somebody deleted it, or killed its VM. `node_lost`:
 * its host went down with it. `unknown`: it stopped by itself while no daemon was watching.
 */
const SANDBOX_END_REASONS = [
  "exited",
  "out_of_memory",
  "powered_off",
  "timed_out",
  "killed",
  "node_lost",
  "unknown",
] as const;

export const sandboxEndSchema = z.looseObject({
  reason: z.enum(SANDBOX_END_REASONS),
  exit_code: z.number().int().optional(),
  signal: z.number().int().optional().describe("the signal that killed the sandbox's command"),
  by_stop: z.boolean().optional().describe("a stop of the sandbox has sent that signal"),
  detail: z.string().max(4_096).optional(),
  exceeded: z
    .string()
    .optional()
    .describe(
      "present if the node stopped the guest for writing too much: `disk_quota` is the " +
        "project's quota, and `disk_reserve`, for a build's guest, is the node's last free space",
    ),
  at: z.string(),
});
export type SandboxEnd = z.infer<typeof sandboxEndSchema>;

/** The reason for the end of a sandbox. */
import { z } from "zod";

/**
 * `exited`: its command ended, with `exit_code` or by `signal`. `out_of_memory`: the guest's kernel
 * ended the command for lack of memory. `powered_off`: a program in it switched it off.
 * `timed_out`: its time was over. `killed`: somebody deleted it, or ended its VM. `node_lost`: its
 * host went down with it. `unknown`: it ended by itself while nobody watched it.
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
  signal: z.number().int().optional().describe("the signal that ended its command"),
  detail: z.string().max(4_096).optional(),
  at: z.string(),
});
export type SandboxEnd = z.infer<typeof sandboxEndSchema>;

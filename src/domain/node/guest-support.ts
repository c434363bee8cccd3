/** What a node's QEMU can give to saved guests, beyond what the node's own new guests get. */
import { z } from "zod";
import { shortTextSchema, textSchema } from "../base/schema-fields.ts";

export const MAX_CPU_MODELS = 64;

const supportSchema = z.looseObject({
  cpu_features: textSchema
    .optional()
    .describe(
      "the processor features that the node can give to guests, encoded; absent during the " +
        "node's trial boot",
    ),
  arm_features: textSchema
    .optional()
    .describe("the processor features that the node can give to arm64 guests with KVM"),
  cpu_address_bits: z
    .number()
    .optional()
    .describe("the widest physical addresses that the node can give to amd64 guests"),
  scales_tsc: z
    .boolean()
    .optional()
    .describe("the node can give guests a time stamp counter of any frequency"),
  min_memory_mib: z
    .number()
    .optional()
    .describe("the least memory in which the node's guest kernel boots; absent for 128"),
  waits_for_kvm: z
    .boolean()
    .optional()
    .describe(
      "the node starts and resumes no guest until KVM works; it reports the versions that it " +
        "has with KVM",
    ),
  cpu_models: z
    .array(shortTextSchema)
    .max(MAX_CPU_MODELS)
    .describe(
      "the values of guest_cpu that the node can run, beginning with the model that has the " +
        "most features",
    ),
  unloadable_qemu: z
    .array(shortTextSchema)
    .describe(
      "releases of QEMU, such as 7.2, whose saved guests the node has tried and failed to load",
    ),
});

export const guestSupportSchema = supportSchema.extend({
  other_machines: z
    .array(
      z.looseObject({
        versions_extra: z.record(shortTextSchema, textSchema),
        guest_support: supportSchema,
      }),
    )
    .max(8)
    .optional()
    .describe("the corresponding values for each of the node's architectures after the first"),
});
export type GuestSupport = z.infer<typeof guestSupportSchema>;

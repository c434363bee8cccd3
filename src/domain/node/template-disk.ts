/** Describes what a template takes on the disks of its nodes. */
import { z } from "zod";

const sizesSchema = z.object({
  saved_guest_bytes: z.number().nonnegative(),
  /** The base snapshot below the saved guest, which templates of a similar size share. */
  base_snapshot_bytes: z.number().nonnegative(),
  image_bytes: z.number().nonnegative(),
});
export type TemplateSizes = z.infer<typeof sizesSchema>;

export const nodeTemplateDiskSchema = z.object({
  /** Includes what others share. A packed image counts with the size of its files. */
  used: sizesSchema,
  /**
   * What nothing else needs. A deletion frees the saved guest at once, and the rest when the node
   * collects garbage. Absent unless requested, and for projects, because it tells of other projects.
   */
  freed: sizesSchema.optional(),
});
export type NodeTemplateDisk = z.infer<typeof nodeTemplateDiskSchema>;

export interface TemplateDisk {
  /** One item for each replica of the template and its variants. */
  readonly items: readonly (NodeTemplateDisk & { readonly node_id: string })[];
  /** The nodes with a replica that have not reported. */
  readonly unmeasured: readonly string[];
}

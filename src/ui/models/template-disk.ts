/** Says what a template takes on its nodes' disks, and what its deletion frees. */
import type { Services, TemplateDisk, TemplateSizes } from "../../domain/index.ts";
import { count, formatSize } from "../frame/format.ts";

const total = (sizes: TemplateSizes): number =>
  sizes.saved_guest_bytes + sizes.base_snapshot_bytes + sizes.image_bytes;

const unmeasuredText = ({ unmeasured }: TemplateDisk): string =>
  unmeasured.length === 0 ? "" : ` Not measured on ${unmeasured.join(", ")}.`;

const listSizes = (parts: Readonly<Record<string, number>>): string =>
  Object.entries(parts)
    .flatMap(([name, bytes]) => (bytes === 0 ? [] : `${formatSize(bytes)} ${name}`))
    .join(", ");

/** Describes the node on which the template takes the most. Blank without replicas. */
export async function describeTemplateDisk({ storage }: Services, id: string): Promise<string> {
  const disk = await storage.measureTemplate(id, { withFreed: false });
  const [largest] = disk.items.toSorted((a, b) => total(b.used) - total(a.used));
  if (largest === undefined || total(largest.used) === 0) return unmeasuredText(disk).trim();
  const { node_id, used } = largest;
  const nodes = new Set(disk.items.map((item) => item.node_id)).size;
  const size = formatSize(total(used));
  const where = nodes === 1 ? `${size} on ${node_id}` : `Up to ${size} on each of ${nodes} nodes`;
  const parts = listSizes({
    "of saved guest": used.saved_guest_bytes,
    "of base snapshot that templates share": used.base_snapshot_bytes,
    "of image before compression and sharing": used.image_bytes,
  });
  return `${where}: ${parts}.${unmeasuredText(disk)}`;
}

/** Returns a sentence for the confirmation of a deletion, or none if the template has no replica. */
export async function describeFreedSpace({ storage }: Services, id: string): Promise<string[]> {
  const disk = await storage.measureTemplate(id, { withFreed: true });
  const { items } = disk;
  if (items.length === 0) return [];
  const sum = (part: keyof TemplateSizes) =>
    items.reduce((bytes, { used, freed = used }) => bytes + freed[part], 0);
  const bound = items.every(({ freed }) => freed !== undefined) ? "" : "at most ";
  const nodes = count(new Set(items.map(({ node_id }) => node_id)).size, "node");
  const later = listSizes({
    "of the image": sum("image_bytes"),
    "of base snapshots": sum("base_snapshot_bytes"),
  });
  return [
    `This frees ${bound}${formatSize(sum("saved_guest_bytes"))} of saved guests on ${nodes}.` +
      (later === "" ? "" : ` Garbage collection later frees ${bound}${later}.`) +
      unmeasuredText(disk),
  ];
}

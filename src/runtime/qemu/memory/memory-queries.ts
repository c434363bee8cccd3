/** Asks QEMU how a guest uses its memory file. */
import { UPPER_ADDRESS, type MemoryLayout } from "../../memory/memory-layout.ts";
import { PAGE_BYTES } from "../../memory/saved-memory.ts";
import { MACHINE_TYPES } from "../machines/machine-types.ts";
import type { Qmp } from "../qmp.ts";
import type { WrittenPages } from "./written-pages.ts";

export async function readMemoryLayout(
  qmp: Qmp,
  { address, memoryPages: pages }: WrittenPages,
): Promise<MemoryLayout> {
  const findPage = async (guestAddress: number): Promise<number | undefined> => {
    const text = await qmp.monitor(`gpa2hva 0x${guestAddress.toString(16)}`);
    const page = (Number(/ is (0x[0-9a-f]+)$/i.exec(text)?.[1]) - address) / PAGE_BYTES;
    return page >= 0 && page < pages ? page : undefined;
  };
  for (const { memoryAddress: start } of MACHINE_TYPES) {
    if ((await findPage(start)) === 0)
      return { pages, start, split: (await findPage(UPPER_ADDRESS)) ?? pages };
  }
  throw new Error("the guest's memory does not begin as expected");
}

/**
 * Whether the guest has agreed that its free pages may change. A kernel that clears or poisons
 * pages when they are freed relies on their contents, and so refuses this feature of the balloon.
 */
export async function reportsFreePages(qmp: Qmp): Promise<boolean> {
  const devices = (await qmp.execute("x-query-virtio")) as { name: string; path: string }[];
  const path = devices.find(({ name }) => name === "virtio-balloon")?.path;
  if (path === undefined) return false;
  const status = (await qmp.execute("x-query-virtio-status", { path })) as {
    "guest-features"?: { "dev-features"?: string[] };
  };
  const features = status["guest-features"]?.["dev-features"] ?? [];
  return features.some((feature) => feature.startsWith("VIRTIO_BALLOON_F_REPORTING"));
}

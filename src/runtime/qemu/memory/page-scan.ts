/**
 * Asks the kernel for the written pages of a range, with the request PAGEMAP_SCAN of Linux 6.7. It
 * skips untouched memory at no cost, and most of a machine's memory is offline.
 */
import { trySystem } from "../../../system/system-calls.ts";
import { PAGE_BYTES, type PageRun } from "../../memory/saved-memory.ts";

const PAGEMAP_SCAN = 0xc060_6610;
const CATEGORY = { file: 4n, present: 8n, swapped: 16n } as const;
/** The kernel collects at most this many regions in one walk. */
const MAX_REGIONS = 512;
/** A region's start, end and categories. */
const REGION_WORDS = 3;
const REQUEST_BYTES = 96n;

/**
 * @param fd of the process's page map
 * @returns undefined if the kernel lacks the request
 */
export function scanWrittenPages(
  fd: number,
  address: number,
  pages: number,
): PageRun[] | undefined {
  const regions = new BigUint64Array(MAX_REGIONS * REGION_WORDS);
  const regionsAt = trySystem("addressOf", Buffer.from(regions.buffer));
  if (regionsAt === undefined) return undefined;
  const toPage = (word: number) => (Number(regions[word]) - address) / PAGE_BYTES;
  const runs: PageRun[] = [];
  for (let next = 0, found = MAX_REGIONS; found === MAX_REGIONS && next < pages;) {
    const [start, end] = [next, pages].map((page) => BigInt(address + page * PAGE_BYTES));
    // `struct pm_scan_arg`, for pages that belong to no file, and are in memory or on swap.
    const request = BigUint64Array.of(
      ...[REQUEST_BYTES, 0n, start ?? 0n, end ?? 0n, 0n],
      ...[BigInt(regionsAt), BigInt(MAX_REGIONS), 0n],
      ...[CATEGORY.file, CATEGORY.file, CATEGORY.present | CATEGORY.swapped, 0n],
    );
    found = trySystem("ioctl", fd, PAGEMAP_SCAN, Buffer.from(request.buffer)) ?? -1;
    if (found < 0) return undefined;
    for (let word = 0; word < found * REGION_WORDS; word += REGION_WORDS) {
      const page = toPage(word);
      next = toPage(word + 1);
      runs.push({ page, count: next - page });
    }
  }
  return runs;
}

/** Draws operations of image/probe.c. Few names are in use, so that the actors meet often. */
import { lstatSync } from "node:fs";
import { join } from "node:path";
import type { Dice } from "../support/dice.ts";
import type { Descriptor } from "./descriptors.ts";
import { type Choice, drawStep } from "./sequence.ts";

const FOLDERS = ["d", "e", "d/e"];
const FILES = ["f", "g", "h", "d/f", "d/g", "e/f", "d/e/f"];
export const PATHS = [...FOLDERS, ...FILES];
const SLOTS = ["0", "1", "2", "3"];
/** Around a page, and beyond the largest request of FUSE. */
const SIZES = [1, 3, 10, 10, 100, 100, 4_095, 4_096, 4_097, 9_000] as const;
const LARGE_SIZE = 140_000;

/** @param dir the plain folder */
export function drawOperation(dice: Dice, dir: string, open: readonly Descriptor[]): string {
  const pick = (...items: string[]) => dice.pick(items)!;
  const exists = (path: string) => {
    try {
      return Boolean(lstatSync(join(dir, path)));
    } catch {
      return false;
    }
  };
  const prefer = (paths: string[], fits: (path: string) => boolean) =>
    (dice.below(10) > 0 ? dice.pick(paths.filter(fits)) : undefined) ?? pick(...paths);
  const old = (paths = FILES) => prefer(paths, exists);
  const any = (paths = FILES) => prefer(paths, (path) => exists(join(path, "..")));
  const size = () => (dice.below(40) === 0 ? LARGE_SIZE : dice.pick(SIZES));
  const data = () => `${String.fromCharCode(97 + dice.below(26))}${size()}`;
  const user = () => (dice.below(8) === 0 ? "user " : "");
  const free = SLOTS.find((slot) => open.every((one) => one.slot !== slot));
  const onSlot =
    (flags: RegExp, draw: (slot: string, isMapped: boolean) => string | undefined) => () => {
      const found = dice.pick(open.filter((one) => flags.test(one.flags)));
      return found && draw(found.slot, found.isMapped);
    };
  const lockType = () => pick("read", "write", "write", "unlock");
  const choices: Choice[] = [
    [
      FILES.some(exists) ? 10 : 100,
      () => `${user()}put ${any()} ${pick("wct", "wca", "wcx", "wc")} ${data()}`,
    ],
    [4, () => `${user()}mkdir ${any(FOLDERS)} ${pick("755", "777", "700")}`],
    [1, () => `${user()}rmdir ${old(FOLDERS)}`],
    [3, () => `${user()}unlink ${old()}`],
    [4, () => `${user()}rename ${old()} ${any()}`],
    [2, () => `rename ${old(FOLDERS)} ${any(FOLDERS)}`],
    [1, () => `${pick("rename-noreplace", "exchange")} ${old()} ${any()}`],
    [2, () => `link ${old()} ${any()}`],
    [1, () => `symlink ${pick("f", "g", "d/f")} ${any()}`],
    [2, () => `${user()}chmod ${old()} ${pick("600", "644", "666", "755", "444", "0", "4755")}`],
    [1, () => `chmod ${old(FOLDERS)} ${pick("700", "755", "777", "2777")}`],
    [2, () => `${user()}chown ${old(PATHS)} ${pick("0", "1234", "-1")} ${pick("0", "50", "1234")}`],
    [
      3,
      () =>
        `touch ${old(PATHS)} ${pick("1000", "1400000000", "-1000")} ${pick("0", "500000000", "123456789")}`,
    ],
    [2, () => `${user()}truncate ${old()} ${size() - 1}`],
    [1, () => `executable ${old()}`],
    [1, () => pick("mkfifo pipe", `setxattr ${old()} ${data()}`, `getxattr ${old()}`)],
    [
      14,
      () =>
        free &&
        `open ${free} ${old()} ${pick("r", "rw", "rw", "rwc", "rwt", "wa", "wca", "rwa", "rwa")}`,
    ],
    [1, () => free && `open ${free} ${old(FOLDERS)} rd`],
    [5, onSlot(/./, (slot) => `close ${slot}`)],
    [10, onSlot(/a/, (slot) => `append ${slot} ${data()}`)],
    [4, onSlot(/w[^a]*$/, (slot) => `write ${slot} ${data()}`)],
    [4, onSlot(/w/, (slot) => `pwrite ${slot} ${size() - 1} ${data()}`)],
    [5, onSlot(/r(?!d)/, (slot) => `pread ${slot} ${size() - 1} ${size()}`)],
    [1, onSlot(/w/, (slot) => `seek-end ${slot}`)],
    [2, onSlot(/w/, (slot) => `ftruncate ${slot} ${size() - 1}`)],
    [
      2,
      onSlot(/w/, (slot) =>
        pick(`fsync ${slot}`, `fchmod ${slot} 640`, `fallocate ${slot} ${size()}`),
      ),
    ],
    [3, onSlot(/d/, (slot) => `put-at ${slot} f wca ${data()}`)],
    [3, onSlot(/rw/, (slot, isMapped) => `${isMapped ? "unmap" : "map"} ${slot}`)],
    [
      12,
      onSlot(/rw/, (slot, isMapped) =>
        isMapped ? `store ${slot} ${size()} ${data()}` : undefined,
      ),
    ],
    [4, onSlot(/^[^d]+$/, (slot) => `flock ${slot} ${lockType()}`)],
    [
      5,
      onSlot(/rw/, (slot) => `lock ${slot} ${lockType()} ${pick("0 0", "0 10", "5 10", "10 1")}`),
    ],
  ];
  return drawStep(dice, choices);
}

import { expect, it } from "vitest";
import { UnknownKernel } from "../../../../src/runtime/memory/kernel-memory.ts";
import { toGuestAddress, toMemoryPage } from "../../../../src/runtime/memory/memory-layout.ts";
import {
  FREE_TYPE,
  KERNEL_AT,
  KERNEL_NOTE,
  listFreePages,
  makeKernelMemory,
  type Descriptors,
} from "../../../support/kernel-memory.ts";

const block = (order: number) => ({ type: FREE_TYPE, order });

it("finds the pages of each free block", async () => {
  const memory = makeKernelMemory({ 33: block(0), 36: block(2), 1022: block(1) });
  expect(await listFreePages(memory)).toEqual([33, 36, 37, 38, 39, 1022, 1023]);
});

it.each<[string, Descriptors]>([
  ["includes a page that is in use", { 32: block(2), 34: { references: 1 } }],
  ["includes a part of a large page", { 32: block(2), 35: { head: 1 } }],
  ["includes a page of another type", { 32: block(2), 33: { type: -513 } }],
  ["is not aligned", { 34: block(2) }],
  ["is too large", { 0: block(11) }],
  ["has a pointer in place of its order", { 0: block(-1) }],
])("keeps a block that %s", async (_what, descriptors) => {
  expect(await listFreePages(makeKernelMemory(descriptors))).toEqual([]);
});

it("does not trust the descriptors of offline memory", async () => {
  const memory = makeKernelMemory({ 32: block(0) });
  memory.writeUInt8(3, KERNEL_AT.section);
  expect(await listFreePages(memory)).toEqual([]);
});

it.each([
  ["PAGESIZE=4096", "PAGESIZE=65536"],
  ["SIZE(page)=64", "SIZE(page)=4000000000"],
  ["(page.private)=40", "(page.private)=64"],
  ["NUMBER(SECTION_SIZE_BITS)=27", ""],
  ["=-8192", "=99999999999999999999"],
  ["=ffff800000003000", "=ffff900000003000"],
])("refuses a note in which %s becomes %j", async (from, to) => {
  const memory = makeKernelMemory({}, KERNEL_NOTE.replace(from, to));
  await expect(listFreePages(memory)).rejects.toBeInstanceOf(UnknownKernel);
});

it.each([8, 4_194_300, 2 ** 63])("refuses %d as the note's address", async (address) => {
  await expect(listFreePages(makeKernelMemory({}), address)).rejects.toBeInstanceOf(UnknownKernel);
});

it("finds no page between or beyond the two parts of a guest's memory", () => {
  const layout = { pages: 30, start: 2 ** 30, split: 20 };
  for (const page of [0, 19, 20, 29])
    expect(toMemoryPage(layout, toGuestAddress(layout, page))).toBe(page);
  for (const address of [2 ** 30 - 1, 2 ** 30 + 20 * 4_096, 2 ** 32 + 10 * 4_096])
    expect(toMemoryPage(layout, address)).toBeUndefined();
});

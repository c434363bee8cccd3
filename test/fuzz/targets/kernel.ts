/** The memory of a guest, in which a save looks for free pages. */
import { UnknownKernel } from "../../../src/runtime/memory/kernel-memory.ts";
import {
  FREE_TYPE,
  KERNEL_NOTE,
  listFreePages,
  makeKernelMemory,
} from "../../support/kernel-memory.ts";
import type { Target } from "../target.ts";

const BLOCKS = { 32: { type: FREE_TYPE, order: 5 } };
const refuses = (error: unknown): boolean => error instanceof UnknownKernel;

export const kernel: Target = () => ({
  note: {
    samples: [KERNEL_NOTE],
    read: ({ text }) => listFreePages(makeKernelMemory(BLOCKS, text)),
    refuses,
  },
  memory: {
    samples: [makeKernelMemory(BLOCKS)],
    read: ({ bytes }) => listFreePages(bytes),
    refuses,
  },
});

/**
 * Frees buffers as conversions and transfers do, and prints how many MiB of them stay resident:
 * at the end of an arena, and between used blocks.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { limitFreeMemory } from "../../src/daemon/host/process-memory.ts";
import { freeBuffer } from "../../src/system/free-buffer.ts";

const MIB = 1024 ** 2;
const trim = limitFreeMemory();
const allocate = (bytes: number) => Buffer.alloc(bytes, 1);

freeBuffer(allocate(30 * MIB));
const start = process.memoryUsage.rss();
const measureMib = () => (process.memoryUsage.rss() - start) / MIB;
freeBuffer(allocate(24 * MIB));
const atEnd = measureMib();

const buffers = Array.from({ length: 100 }, () => allocate(MIB));
const last = buffers.pop()!;
buffers.forEach(freeBuffer);
trim();
for (let checks = 0; measureMib() > 10 && checks < 500; checks++) await sleep(10);
console.log(JSON.stringify({ atEnd, between: measureMib() - last.length / MIB }));

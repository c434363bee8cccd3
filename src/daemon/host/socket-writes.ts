/** Writes to a socket past its stream, which costs more than the system call for a short message. */
import { writevSync } from "node:fs";
import type { Socket } from "node:net";

/** Undefined for a socket that is closed. */
export function findSocketDescriptor(socket: Socket): number | undefined {
  const descriptor = (socket as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
  return descriptor < 0 ? undefined : descriptor;
}

/** Writes what the kernel takes at once. @returns the rest */
export function writeSome(descriptor: number, parts: readonly Buffer[]): Buffer[] {
  let written = 0;
  try {
    written = writevSync(descriptor, parts);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
  }
  const rest: Buffer[] = [];
  for (const part of parts) {
    if (written < part.length) rest.push(part.subarray(written));
    written = Math.max(0, written - part.length);
  }
  return rest;
}
